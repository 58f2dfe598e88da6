//! The Python wheel, in a new environment outside the checkout.

use crate::support::broker::this_build;
use crate::support::process::{run, run_long};
use crate::support::python::python;
use crate::support::sample::blocks;
use std::fs;
use std::path::Path;
use std::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn site_packages(python: &Path) -> String {
    let script = "import sysconfig; print(sysconfig.get_path('purelib'), end='')";
    run(Command::new(python).args(["-c", script]), b"").ok()
}

#[test]
#[ignore = "slow, needs Python clients"]
fn the_fixtures_of_an_installed_wheel_serve_tests() {
    let folder = tempfile::tempdir().unwrap();
    let mut build = Command::new(python());
    build.arg("-B").arg(Path::new(ROOT).join("packaging/python/build.py")).arg(folder.path());
    let wheel = run_long(build.env("DRAVE_BINARY", this_build()), b"").ok();

    let bin = folder.path().join("environment/bin");
    run_long(Command::new(python()).args(["-m", "venv"]).arg(bin.parent().unwrap()), b"").ok();
    run_long(Command::new(bin.join("pip")).args(["install", "--no-index", wheel.trim()]), b"").ok();
    let version = run(Command::new(bin.join("drave")).arg("--version"), b"").ok();
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
    // pytest and the client come from the other environment, so that this test needs no network.
    let packages = site_packages(&bin.join("python"));
    fs::write(Path::new(&packages).join("clients.pth"), site_packages(&python())).unwrap();
    assert!(Path::new(&packages).join("drave/py.typed").exists());

    let temp = folder.path().join("temp");
    fs::create_dir(&temp).unwrap();
    fs::copy(Path::new(ROOT).join("tests/clients/wheel_fixtures.py"), folder.path().join("test_it.py"))
        .unwrap();
    let example = blocks(include_str!("../../../docs/use/testing.md"), "python")[0];
    fs::write(folder.path().join("test_page.py"), example).unwrap();
    let mut pytest = Command::new(bin.join("python"));
    pytest
        .args(["-m", "pytest", "-q", "test_it.py", "test_page.py"])
        .current_dir(&folder)
        .env("TMPDIR", &temp);
    let report = run_long(&mut pytest, b"").failed();
    assert!(report.contains("1 failed, 8 passed") && report.contains("::test_that_fails"), "{report}");
    assert!(report.contains("Drave log") && report.contains("node 1: "), "{report}");
    let names: Vec<_> = fs::read_dir(&temp).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(!names.iter().any(|name| name.to_string_lossy().starts_with("drave")), "{names:?}");
}
