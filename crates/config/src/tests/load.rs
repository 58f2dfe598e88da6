use crate::broker::HostEnvironment;
use crate::load::{ConfigError, Loaded, load_with};
use crate::sources::from_file;

#[derive(Default)]
struct Scenario<'a> {
    title: &'a str,
    file: String,
    env: Vec<(String, String)>,
    args: Vec<(String, String)>,
    values: Vec<(&'a str, &'a str)>,
    warnings: Vec<String>,
    errors: Vec<String>,
}

fn scenarios(text: &str) -> Vec<Scenario<'_>> {
    let mut all: Vec<Scenario<'_>> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (mark, rest) = line.split_once(' ').unwrap();
        if mark == "==" {
            all.push(Scenario { title: rest, ..Scenario::default() });
            continue;
        }
        let scenario = all.last_mut().unwrap();
        match mark {
            "file|" => scenario.file += &format!("{rest}\n"),
            "env|" => scenario.env.push(pair(rest)),
            "arg|" => scenario.args.push(pair(rest)),
            "=" => scenario.values.push(rest.split_once(' ').unwrap()),
            "?" => scenario.warnings.push(rest.into()),
            "!" => scenario.errors.push(rest.into()),
            other => panic!("{other}"),
        }
    }
    all
}

fn pair(text: &str) -> (String, String) {
    let (name, value) = text.split_once('=').unwrap();
    (name.into(), value.into())
}

fn run(scenario: &Scenario<'_>) -> Result<Loaded, ConfigError> {
    let file = from_file("server.properties".as_ref(), scenario.file.as_bytes());
    let file = file.map_err(|why| ConfigError(vec![why]))?;
    let host_environment = HostEnvironment { host_name: "host".into(), working_dir: "/cwd".into() };
    load_with(file, scenario.env.clone(), &scenario.args, host_environment)
}

#[test]
fn settings_are_loaded_as_in_the_scenarios() {
    let texts = [include_str!("load.txt"), include_str!("sources.txt")];
    for scenario in texts.into_iter().flat_map(scenarios) {
        let outcome = run(&scenario);
        let errors = outcome.as_ref().err().map_or(Vec::new(), |ConfigError(lines)| lines.clone());
        assert_eq!(errors, scenario.errors, "{}", scenario.title);
        let Ok(loaded) = outcome else { continue };
        assert_eq!(loaded.warnings, scenario.warnings, "{}", scenario.title);
        let described = loaded.config.describe();
        for (name, value) in &scenario.values {
            let found = described.iter().find(|d| d.name == *name).and_then(|d| d.value.as_deref());
            assert_eq!(found, Some(*value), "{}: {name}", scenario.title);
        }
    }
}

#[test]
fn a_default_that_shrank_with_the_memory_is_described_as_it_applies() {
    let loaded = scenarios(include_str!("load.txt")).into_iter().find_map(|scenario| run(&scenario).ok());
    let mut config = loaded.unwrap().config;
    config.cleaner.dedupe_buffer_bytes = 2_000_000;
    let described = config.describe().into_iter().find(|it| it.name == "log.cleaner.dedupe.buffer.size");
    assert_eq!(described.unwrap().value.as_deref(), Some("2000000"));
}
