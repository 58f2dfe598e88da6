//! Makes system calls fail, for tests of kernels and sandboxes that do not support them.

use std::io;

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, c_int, c_long, sock_filter, sock_fprog,
};
use rustix::io::Errno;

/// A system call, optionally with a specific argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    number: c_long,
    /// If set, only calls with this argument match.
    argument: Option<Argument>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Argument {
    /// Counted from 0.
    index: u32,
    value: c_int,
}

impl Call {
    pub const FADVISE: Call = Call::all(libc::SYS_fadvise64);
    pub const FLOCK: Call = Call::all(libc::SYS_flock);
    /// Locks of an open file description.
    pub const LOCK_DESCRIPTION: Call = Call::all(libc::SYS_fcntl).with_argument(1, libc::F_OFD_SETLK);
    pub const MINCORE: Call = Call::all(libc::SYS_mincore);
    pub const NETLINK_SOCKET: Call = Call::all(libc::SYS_socket).with_argument(0, libc::AF_NETLINK);
    pub const NON_BLOCKING_READ: Call = Call::PREADV2.with_argument(5, libc::RWF_NOWAIT);
    pub const PREADV2: Call = Call::all(libc::SYS_preadv2);
    pub const PWRITEV: Call = Call::all(libc::SYS_pwritev);
    pub const SENDFILE: Call = Call::all(libc::SYS_sendfile);

    const fn all(number: c_long) -> Call {
        Call { number, argument: None }
    }

    const fn with_argument(self, index: u32, value: c_int) -> Call {
        Call { argument: Some(Argument { index, value }), ..self }
    }
}

/// Offsets in `struct seccomp_data` of the call's number and of the lower half of its first argument.
const NUMBER: u32 = 0;
const FIRST_ARGUMENT: u32 = if cfg!(target_endian = "little") { 16 } else { 20 };
const ARGUMENT_BYTES: u32 = 8;

/// Makes `calls` fail on this thread and in processes that it starts. Returns an error if the kernel has no seccomp
/// filters.
pub fn refuse(calls: &[(Call, Errno)]) -> io::Result<()> {
    let mut filter: Vec<sock_filter> =
        calls.iter().flat_map(|(call, errno)| refusal(*call, *errno)).collect();
    filter.push(step(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0));
    let program = sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    // SAFETY: the kernel reads the program, which outlives the calls.
    let is_set = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
            && libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) == 0
    };
    if is_set { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Filter instructions that return `errno` for a matching call, and continue after them otherwise.
fn refusal(call: Call, errno: Errno) -> Vec<sock_filter> {
    let refuse = step(BPF_RET | BPF_K, libc::SECCOMP_RET_ERRNO | errno.raw_os_error() as u32, 0);
    let load = |at| step(BPF_LD | BPF_W | BPF_ABS, at, 0);
    let unless = |value, skipped| step(BPF_JMP | BPF_JEQ | BPF_K, value, skipped);
    match call.argument {
        None => vec![load(NUMBER), unless(call.number as u32, 1), refuse],
        Some(Argument { index, value }) => {
            let argument = load(FIRST_ARGUMENT + index * ARGUMENT_BYTES);
            vec![load(NUMBER), unless(call.number as u32, 3), argument, unless(value as u32, 1), refuse]
        }
    }
}

/// An instruction. A comparison skips the next `skipped` instructions if it does not match.
fn step(code: u32, k: u32, skipped: u8) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: skipped, k }
}
