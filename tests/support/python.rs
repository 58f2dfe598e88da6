//! The Python clients, and the programs in `tests/clients`.

use super::process::run;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A Python with Kafka clients.
pub fn python() -> PathBuf {
    let python = std::env::var_os("DRAVE_PYTHON").map(PathBuf::from).filter(|python| python.is_file());
    python.expect(
        "this test needs Python clients: set DRAVE_PYTHON to a Python with tests/clients/requirements.txt, and for tables also readers.txt",
    )
}

/// A program of `tests/clients`.
pub fn client_command(name: &str) -> Command {
    let mut command = Command::new(python());
    command.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(name));
    command
}

/// Runs a program of `tests/clients`, which must succeed.
pub fn run_client(name: &str, bootstrap: &str, args: &[&str]) -> String {
    let out = run(client_command(name).arg(bootstrap).args(args), b"").ok();
    assert!(out.ends_with("ok\n"), "{out}");
    out
}
