//! Links with the names of Kafka's tools.

use super::TOOLS;
use crate::terminal::error::CommandError;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use storage::disk::at_path;

/// Links each tool in `folder` to `program`, or to this program, with and without `.sh`. Existing links are replaced,
/// and other files are left as they are.
pub(crate) fn create_links(folder: &Path, program: Option<PathBuf>) -> Result<(), CommandError> {
    let program = program.map_or_else(std::env::current_exe, Ok)?;
    let names = TOOLS.iter().flat_map(|(tool, _)| [(*tool).to_owned(), format!("{tool}.sh")]);
    let links: Vec<PathBuf> = names.map(|name| folder.join(name)).collect();
    if let Some(file) = links.iter().find(|path| path.exists() && !path.is_symlink()) {
        let why = format!(
            "{} exists and is not a symbolic link: remove it, or choose another directory",
            file.display()
        );
        return Err(CommandError::Refused(why));
    }
    fs::create_dir_all(folder).map_err(|error| at_path(folder, error))?;
    for link in links {
        if link.is_symlink() {
            fs::remove_file(&link).map_err(|error| at_path(&link, error))?;
        }
        symlink(&program, &link).map_err(|error| at_path(&link, error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_created_and_replaced_but_files_stay() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("new/bin");
        for program in ["/opt/old/drave", "/opt/new/drave"] {
            create_links(&folder, Some(program.into())).unwrap();
            for name in ["kafka-topics", "kafka-topics.sh"] {
                assert_eq!(fs::read_link(folder.join(name)).unwrap(), Path::new(program));
            }
        }
        let script = folder.join("kafka-storage.sh");
        fs::remove_file(&script).unwrap();
        fs::write(&script, "own").unwrap();
        let error = create_links(&folder, Some("/opt/newest/drave".into())).unwrap_err();
        assert!(error.to_string().contains("kafka-storage.sh"), "{error}");
        assert_eq!(fs::read_link(folder.join("kafka-topics")).unwrap(), Path::new("/opt/new/drave"));
    }
}
