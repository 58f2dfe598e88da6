//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::dirs::DirHandle;
use crate::disk::DiskErrorKind;
use crate::files::FileCache;
use crate::producers::Producers;
use crate::time::ExpiryClock;
use std::io;

impl DirHandle {
    #[deprecated = "use `handle_error`"]
    pub fn judge(&self, error: &io::Error) -> DiskErrorKind {
        self.handle_error(error)
    }
}

impl ExpiryClock {
    #[deprecated = "use `ignores_clock_jump`"]
    pub fn is_in_doubt(&self) -> bool {
        self.ignores_clock_jump()
    }
}

impl FileCache {
    #[deprecated = "use `with_free_descriptors`"]
    pub fn making_room<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        self.with_free_descriptors(call)
    }
}

impl Producers {
    #[deprecated = "use `first_open`"]
    pub fn first_undecided(&self) -> Option<i64> {
        self.first_open()
    }
}
