//! Generates the methods that a wrapper of a [`Disk`](super::Disk) or a [`File`](super::File) passes on unchanged.
//!
//! Both traits have default methods, so a wrapper that forgets one would compile. Wrappers therefore deny
//! `clippy::missing_trait_methods`, and either forward or implement each method.

/// `forward_calls!(|disk| disk.inner => list, rename)` implements these methods by calling them on `disk.inner`. The
/// caller imports `io`, `Path` and `Arc`.
#[macro_export]
macro_rules! forward_calls {
    (|$this:ident| $inner:expr => $($method:ident),+ $(,)?) => { $($crate::forward_calls!($method, $this, $inner);)+ };
    (@ $method:ident($($name:ident: $type:ty),*) $(-> $result:ty)?, $this:ident, $inner:expr) => {
        fn $method(&self, $($name: $type),*) $(-> $result)? {
            let $this = self;
            $inner.$method($($name),*)
        }
    };
    (list, $($to:tt)+) => {
        $crate::forward_calls!(@ list(dir: &Path) -> io::Result<Vec<$crate::disk::DirEntry>>, $($to)+);
    };
    (has_dir, $($to:tt)+) => { $crate::forward_calls!(@ has_dir(dir: &Path) -> bool, $($to)+); };
    (create_dir, $($to:tt)+) => { $crate::forward_calls!(@ create_dir(dir: &Path) -> io::Result<()>, $($to)+); };
    (make_private, $($to:tt)+) => { $crate::forward_calls!(@ make_private(dir: &Path) -> io::Result<bool>, $($to)+); };
    (rename, $($to:tt)+) => { $crate::forward_calls!(@ rename(from: &Path, to: &Path) -> io::Result<()>, $($to)+); };
    (link, $($to:tt)+) => { $crate::forward_calls!(@ link(from: &Path, to: &Path) -> io::Result<()>, $($to)+); };
    (remove, $($to:tt)+) => { $crate::forward_calls!(@ remove(path: &Path) -> io::Result<()>, $($to)+); };
    (sync_dir, $($to:tt)+) => { $crate::forward_calls!(@ sync_dir(dir: &Path) -> io::Result<()>, $($to)+); };
    (sync_all_after, $($to:tt)+) => {
        $crate::forward_calls!(
            @ sync_all_after(dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()>, $($to)+
        );
    };
    (modified, $($to:tt)+) => {
        $crate::forward_calls!(@ modified(path: &Path) -> io::Result<$crate::time::Wall>, $($to)+);
    };
    (identity, $($to:tt)+) => { $crate::forward_calls!(@ identity(path: &Path) -> io::Result<u128>, $($to)+); };
    (lock, $($to:tt)+) => {
        $crate::forward_calls!(@ lock(path: &Path) -> io::Result<Box<dyn Send + Sync>>, $($to)+);
    };
    (volume, $($to:tt)+) => {
        $crate::forward_calls!(@ volume(dir: &Path) -> io::Result<$crate::disk::Volume>, $($to)+);
    };
    (preallocated, $($to:tt)+) => {
        $crate::forward_calls!(@ preallocated(path: &Path) -> io::Result<Option<u64>>, $($to)+);
    };
    (space, $($to:tt)+) => { $crate::forward_calls!(@ space(dir: &Path) -> Arc<$crate::disk::Space>, $($to)+); };
    (read_at, $($to:tt)+) => {
        $crate::forward_calls!(@ read_at(buf: &mut [u8], at: u64) -> io::Result<usize>, $($to)+);
    };
    (read_exact_at, $($to:tt)+) => {
        $crate::forward_calls!(@ read_exact_at(buf: &mut [u8], at: u64) -> io::Result<()>, $($to)+);
    };
    (write_at, $($to:tt)+) => {
        $crate::forward_calls!(@ write_at(parts: &[io::IoSlice<'_>], at: u64) -> io::Result<()>, $($to)+);
    };
    (len, $($to:tt)+) => { $crate::forward_calls!(@ len() -> io::Result<u64>, $($to)+); };
    (is_empty, $($to:tt)+) => { $crate::forward_calls!(@ is_empty() -> io::Result<bool>, $($to)+); };
    (set_len, $($to:tt)+) => { $crate::forward_calls!(@ set_len(len: u64) -> io::Result<()>, $($to)+); };
    (set_modified, $($to:tt)+) => {
        $crate::forward_calls!(@ set_modified(time: $crate::time::Wall) -> io::Result<()>, $($to)+);
    };
    (sync, $($to:tt)+) => { $crate::forward_calls!(@ sync() -> io::Result<()>, $($to)+); };
    (write_back, $($to:tt)+) => {
        $crate::forward_calls!(
            @ write_back(bytes: std::ops::Range<u64>, step: $crate::disk::WriteBackStep) -> io::Result<()>, $($to)+
        );
    };
    (write_back_early, $($to:tt)+) => { $crate::forward_calls!(@ write_back_early(at: u64, len: u64), $($to)+); };
    (map, $($to:tt)+) => {
        $crate::forward_calls!(@ map(len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>>, $($to)+);
    };
    (fd, $($to:tt)+) => { $crate::forward_calls!(@ fd() -> Option<std::os::fd::BorrowedFd<'_>>, $($to)+); };
    (set_unsendable, $($to:tt)+) => { $crate::forward_calls!(@ set_unsendable(), $($to)+); };
    (is_cached, $($to:tt)+) => { $crate::forward_calls!(@ is_cached(at: u64, len: usize) -> bool, $($to)+); };
    (load, $($to:tt)+) => { $crate::forward_calls!(@ load(at: u64, len: usize) -> Option<bytes::Bytes>, $($to)+); };
    (memory, $($to:tt)+) => { $crate::forward_calls!(@ memory() -> Option<&bytes::Bytes>, $($to)+); };
    (holds_read_buffer, $($to:tt)+) => { $crate::forward_calls!(@ holds_read_buffer() -> bool, $($to)+); };
}
