//! Follows guides one after the other, as a reader does. A file in tests/data/guides names the pages, and says what
//! their prose leaves to the reader. Each command of their `sh` and `console` blocks runs at a terminal, in order.
//!
//! | line of the file | effect |
//! |---|---|
//! | `page PATH` | runs the rest of the previous page, and opens this one |
//! | `at TEXT` | runs the page's commands that precede the next one that begins with `TEXT` |
//! | `skip TEXT`, `skip TEXT => LAST` | likewise, and omits that command, or all from it to the one that begins with `LAST` |
//! | `start NAME TEXT` | likewise, and runs that command in the background, with its output in `NAME.log` |
//! | `$ SCRIPT`, `until SCRIPT`, `& NAME SCRIPT` | runs a script once, until it succeeds, or in the background |
//! | `stop NAME` | presses Ctrl-C for a command in the background |
//! | `save FILE PATH LANGUAGE N` | writes the page's Nth block in that language to a file |
//! | `replace OLD => NEW`, `always OLD => NEW` | changes the samples of this page, or of all later ones. `\n` is a line break, and ` ... ` in `OLD` any text |
//! | `ports NUMBER…` | replaces these ports by free ones, in samples and scripts. 9092 always is replaced |
//! | `include FILE` | follows another file |

use crate::fixtures::user::User;
use crate::support::broker::data_dir;
use crate::support::port::Port;
use crate::support::process::{Output, Running, poll, require, run, wait_until};
use crate::support::python::python;
use crate::support::sample::{Sample, blocks};
use crate::support::terminal::Terminal;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Subcommands that change nothing, and that a reader repeats until the cluster has caught up.
const OBSERVATIONS: [&str; 6] = ["dead-letters", "list", "show", "status", "verify", "waiting"];

/// A command of a page. Only a `console` block shows its output.
pub struct Step {
    pub command: String,
    output: Option<String>,
}

/// The commands of the `sh` and `console` blocks, in the order of the page.
pub fn steps(page: &str) -> VecDeque<Step> {
    let mut steps = VecDeque::<Step>::new();
    for block in page.replace("\\\n", "").split("```").skip(1).step_by(2) {
        if block.starts_with("console\n") {
            let samples = Sample::all(&format!("```{block}")).into_iter();
            steps.extend(samples.map(|it| Step { command: it.command, output: Some(it.output) }));
        }
        for line in block.strip_prefix("sh\n").unwrap_or_default().lines() {
            let is_in_loop = line.starts_with(' ') || line.starts_with("done");
            match steps.back_mut() {
                Some(step) if is_in_loop => step.command = format!("{}\n{line}", step.command),
                _ => steps.push_back(Step { command: line.to_owned(), output: None }),
            }
        }
    }
    steps
}

struct Reader {
    /// Dropped before the directory.
    background: BTreeMap<String, Running>,
    user: User,
    directory: TempDir,
    /// By the number that the pages use.
    ports: BTreeMap<String, Port>,
    /// The `export` and `unset` commands so far.
    variables: String,
    lasting_changes: Vec<(String, String)>,
    page_changes: Vec<(String, String)>,
    steps: VecDeque<Step>,
    mismatches: usize,
}

impl Reader {
    fn new() -> Reader {
        let port = Port::reserve();
        Reader {
            background: BTreeMap::new(),
            user: User::of(&format!("localhost:{}", port.number())),
            directory: data_dir(),
            ports: BTreeMap::from([("9092".to_owned(), port)]),
            variables: String::new(),
            lasting_changes: vec![],
            page_changes: vec![],
            steps: VecDeque::new(),
            mismatches: 0,
        }
    }

    fn follow(&mut self, file: &str) {
        for line in read("tests/data/guides", file).replace("\\\n", "").lines() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            println!("{file}: {line}");
            let (word, rest) = line.split_once(' ').expect("a line has an argument");
            self.obey(word, rest);
        }
        self.run_steps(self.steps.len());
    }

    fn obey(&mut self, word: &str, rest: &str) {
        match word {
            "page" => {
                self.run_steps(self.steps.len());
                self.page_changes.clear();
                self.steps = steps(&read("docs", rest));
            }
            "at" => self.run_steps(self.position(rest)),
            "skip" => {
                let (first, last) = rest.split_once(" => ").unwrap_or((rest, rest));
                self.run_steps(self.position(first));
                self.steps.drain(..=self.position(last));
            }
            "start" => self.start_step(rest),
            "$" => self.run_script(rest),
            "until" => {
                let ask = || run(&mut self.shell(rest), b"");
                poll(|| Some(ask()).filter(|it| it.status.success())).unwrap_or_else(ask).ok();
            }
            "&" => {
                let (name, script) = rest.split_once(' ').expect("a name and a script");
                self.start(name, script);
            }
            "stop" => self.background.remove(rest).expect("it has been started").interrupt(),
            "save" => self.save(rest),
            "replace" => self.page_changes.push(change(rest)),
            "always" => self.lasting_changes.push(change(rest)),
            "ports" => self.ports.extend(rest.split(' ').map(|number| (number.to_owned(), Port::reserve()))),
            "include" => self.follow(rest),
            _ => panic!("unknown instruction {word}"),
        }
    }

    fn position(&self, text: &str) -> usize {
        let position = self.steps.iter().position(|step| step.command.starts_with(text));
        position.unwrap_or_else(|| panic!("the page has no further command that begins with {text}"))
    }

    fn with_changes(&self, text: &str) -> String {
        let changes = self.page_changes.iter().chain(&self.lasting_changes);
        changes.fold(text.to_owned(), |text, (old, new)| replace(&text, old, new))
    }

    fn with_ports(&self, text: &str) -> String {
        let exchange = |text: String, (old, new): (&String, &Port)| {
            text.replace(&format!(":{old}"), &format!(":{}", new.number()))
        };
        self.ports.iter().fold(text.to_owned(), exchange)
    }

    fn shell(&self, script: &str) -> Command {
        let script = self.with_ports(&format!("{}{script}", self.variables));
        let mut command = self.user.command("sh", &["-ec", &script]);
        let (home, python) = (self.user.home.path(), python());
        let programs = format!("{}:{}", home.display(), python.parent().unwrap().display());
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
        command.env("DOCS", Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"));
        command.env("AWS_EC2_METADATA_DISABLED", "true").current_dir(&self.directory);
        command
    }

    fn run_script(&mut self, script: &str) {
        if sets_variables(script) {
            self.variables = format!("{}{script}\n", self.variables);
        } else {
            run(&mut self.shell(script), b"").ok();
        }
    }

    fn start(&mut self, name: &str, script: &str) {
        let log = self.directory.path().join(format!("{name}.log"));
        let running = Running::start(&mut self.shell(&format!("exec {script}")), &log);
        assert!(self.background.insert(name.to_owned(), running).is_none(), "{name} was still running");
    }

    fn start_step(&mut self, words: &str) {
        let (name, text) = words.split_once(' ').expect("a name and a command");
        self.run_steps(self.position(text));
        let step = self.steps.pop_front().unwrap();
        let sample = self.sample(&step);
        self.start(name, &sample.command);
        let sample = Sample { output: format!("…{}…", sample.output), ..sample };
        wait_until(&sample.output, || sample.is_shown(&self.background[name].said()));
    }

    fn save(&self, words: &str) {
        let [file, path, language, number] = Vec::from_iter(words.split(' '))[..] else { panic!("{words}") };
        let page = read("docs", path);
        let block = blocks(&page, language)[number.parse::<usize>().unwrap() - 1];
        std::fs::write(self.directory.path().join(file), self.with_ports(&self.with_changes(block))).unwrap();
    }

    fn sample(&self, step: &Step) -> Sample {
        let output = self.with_changes(step.output.as_deref().unwrap_or("…"));
        Sample { command: self.with_changes(&step.command), output: self.with_ports(&output) }
    }

    fn run_steps(&mut self, count: usize) {
        for step in Vec::from_iter(self.steps.drain(..count)) {
            let sample = self.sample(&step);
            println!("$ {}", sample.command);
            if sets_variables(&sample.command) {
                self.run_script(&sample.command);
                continue;
            }
            let mut output = self.type_in(&sample);
            let is_observation = sample.command.split(' ').take(3).any(|word| OBSERVATIONS.contains(&word));
            if is_observation && !agrees(&sample, &output) {
                poll(|| {
                    output = self.type_in(&sample);
                    agrees(&sample, &output).then_some(())
                });
            }
            if !agrees(&sample, &output) {
                println!("--- the page shows\n{}\n--- {}\n{}", sample.output, output.status, output.out);
                self.mismatches += 1;
            }
        }
    }

    /// Agrees to each question. The answer waits for a question that the sample shows, so that its echo follows it.
    fn type_in(&self, sample: &Sample) -> Output {
        let mut terminal = Terminal::start(self.shell(&sample.command), 0);
        let shows_question = sample.output.contains("[y/N]");
        if shows_question {
            terminal.await_text("[y/N] ");
        }
        let answer = if shows_question || sample.output == "…" { "y\n" } else { "" };
        let mut output = terminal.finish(answer);
        output.out = output.out.replace(" (from DRAVE_BOOTSTRAP)", "");
        output
    }
}

/// A command may fail only if its sample shows an error or a problem.
fn agrees(sample: &Sample, output: &Output) -> bool {
    let is_error = |line: &str| line.starts_with("drave: ") || line.starts_with("unhealthy");
    (output.status.success() || sample.output.lines().any(is_error)) && sample.is_shown(&output.out)
}

fn sets_variables(command: &str) -> bool {
    command.starts_with("export ") || command.starts_with("unset ")
}

fn change(text: &str) -> (String, String) {
    let text = text.replace("\\n", "\n");
    let (old, new) = text.split_once(" =>").expect("an old and a new text");
    (old.to_owned(), new.strip_prefix(' ').unwrap_or(new).to_owned())
}

fn replace(text: &str, old: &str, new: &str) -> String {
    let Some((first, last)) = old.split_once(" ... ") else { return text.replace(old, new) };
    let parts = text.split_once(first).and_then(|(before, rest)| Some((before, rest.split_once(last)?.1)));
    parts.map_or_else(|| text.to_owned(), |(before, after)| format!("{before}{new}{after}"))
}

fn read(folder: &str, name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join(name)).expect(name)
}

fn follow(file: &str) {
    require(&["curl", "jq", "openssl"]);
    let mut reader = Reader::new();
    reader.follow(file);
    assert_eq!(reader.mismatches, 0, "samples differ: see above");
}

#[test]
#[ignore = "slow, needs curl, jq, nginx, openssl, Python clients"]
fn the_guides_can_be_followed_in_order_on_one_node() {
    follow("one-node.txt");
}

#[test]
#[ignore = "slow, needs curl, jq, openssl, Python clients"]
fn the_guides_for_operators_can_be_followed_on_three_nodes() {
    follow("three-nodes.txt");
}

#[test]
#[ignore = "slow, needs curl, HAProxy, jq, openssl, Python clients"]
fn a_secured_cluster_is_backed_up_and_restored_as_in_the_guides() {
    follow("backups.txt");
}

#[test]
#[ignore = "slow, needs curl, jq, openssl, Python clients"]
fn a_secured_cluster_is_mirrored_and_switched_as_in_the_guides() {
    follow("mirrors.txt");
}
