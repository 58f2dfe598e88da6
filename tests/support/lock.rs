//! Files that tests share, whether they are threads or processes.

use std::fs::File;
use std::path::Path;

/// Waits for the lock of this file. It is held until the result is dropped.
pub fn lock(path: impl AsRef<Path>) -> File {
    let file = File::options().create(true).append(true).open(path).unwrap();
    file.lock().unwrap();
    file
}

/// The directory for files that are expensive to make.
pub fn cache_dir() -> &'static Path {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(dir).unwrap();
    dir
}
