//! The commit for `drave --version`. This is a macro, because Cargo would follow a build script by compiling its whole
//! package again. A new commit thus recompiles only the file that calls the macro.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

use proc_macro::TokenStream;
use std::path::Path;
use std::process::Command;

/// The short hash of the calling package's commit, as a `&str`. Empty without a repository, as in a published crate.
#[proc_macro]
pub fn head(_: TokenStream) -> TokenStream {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let package = Path::new(&package);
    let commit = rev_parse(package, &["--short=10", "HEAD"]).unwrap_or_default();
    // Git changes one of these files whenever HEAD moves, and Cargo watches each included file.
    let logs = ["logs/HEAD", "reftable/tables.list"].map(|log| rev_parse(package, &["--git-path", log]));
    let logs = logs.into_iter().flatten().map(|log| package.join(log)).filter(|log| log.is_file());
    let watches: String = logs.map(|log| format!("const _: &[u8] = include_bytes!({log:?});")).collect();
    format!("{{ {watches} {commit:?} }}").parse().expect("it is a block")
}

fn rev_parse(package: &Path, arguments: &[&str]) -> Option<String> {
    // Otherwise git would find the repository of a parent folder.
    if !package.join(".git").exists() {
        return None;
    }
    let output = Command::new("git").current_dir(package).arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
