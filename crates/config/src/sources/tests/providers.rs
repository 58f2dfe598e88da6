use crate::sources::{Origin, Providers, Setting};
use std::collections::BTreeMap;
use std::fs;

const CLASS: &str = "org.apache.kafka.common.config.provider";

fn setting(key: &str, value: &str) -> Setting {
    Setting { key: key.into(), value: value.into(), origin: Origin::CommandLine }
}

#[test]
fn providers_read_only_allowed_paths() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().to_str().unwrap();
    fs::create_dir(folder.path().join("open")).unwrap();
    fs::write(folder.path().join("open/shop.properties"), "rack=a\nrack = Zürich:1 \n").unwrap();
    fs::write(folder.path().join("closed"), "\u{feff}rack=x\r\n").unwrap();
    let settings = [
        setting("config.providers", "file,dir,vault"),
        setting("config.providers.file.class", &format!("{CLASS}.FileConfigProvider")),
        setting("config.providers.file.param.allowed.paths", &format!("/nowhere,{at}/open/")),
        setting("config.providers.dir.class", &format!("{CLASS}.DirectoryConfigProvider")),
    ];
    let settings: BTreeMap<_, _> =
        settings.into_iter().map(|setting| (setting.key.clone(), setting)).collect();
    let providers = Providers::new(&settings, &[]).unwrap();
    let read = |variable: &str| providers.resolve(&setting("broker.rack", &variable.replace("AT", at)));

    assert_eq!(read("<${file:AT/open/shop.properties:rack}>"), Ok("<Zürich:1 >".into()));
    assert_eq!(
        read("${dir:AT:closed}"),
        Ok("rack=x".into()),
        "an editor has written the mark and the line end"
    );
    assert_eq!(read("$${dir} ${"), Ok("$${dir} ${".into()));
    assert_eq!(read("p${a:b}w ${env:HOME}"), Ok("p${a:b}w ${env:HOME}".into()), "no such provider");
    let refused = [
        ("${file:AT/open/../closed:rack}", "allowed.paths does not allow this path"),
        ("${file:AT/open/shop.properties:zone}", "the file does not contain this key"),
        ("${file:AT/open/missing:zone}", "cannot read the file: No such file or directory"),
        ("${file:rack}", "expected a file and a key"),
        ("${vault:rack}", "config.providers.vault.class is missing"),
        ("${dir:AT/open:../closed}", "expected the name of a file in the directory"),
    ];
    for (variable, why) in refused {
        let error = read(variable).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}
