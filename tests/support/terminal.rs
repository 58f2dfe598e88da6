//! Programs whose standard streams are a pseudo-terminal.

use super::process::{Output, Process, poll};
use std::ffi::CStr;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

/// Ctrl-D.
const END_OF_INPUT: &str = "\x04";

/// A program at a terminal. It is killed with all its children when dropped.
pub struct Terminal {
    command: String,
    child: Process,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    shown: Vec<u8>,
}

impl Terminal {
    /// Consumes `command`, which would otherwise keep the terminal open after the program has ended.
    /// With 0 `columns`, the terminal does not know its width.
    pub fn start(mut command: Command, columns: u16) -> Terminal {
        let name = format!("{command:?}");
        let (keyboard, device) = open();
        let size = libc::winsize { ws_row: 0, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: the descriptor is open, and this request only reads the size.
        assert_eq!(unsafe { libc::ioctl(device.as_raw_fd(), libc::TIOCSWINSZ, &size) }, 0);
        command.stdin(device.try_clone().unwrap()).stdout(device.try_clone().unwrap()).stderr(device);
        let (mut output, (sender, screen)) = (keyboard.try_clone().unwrap(), channel());
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            // The read fails once no process has the device open.
            while let Ok(count @ 1..) = output.read(&mut buffer) {
                let _ = sender.send(buffer[..count].to_vec());
            }
        });
        Terminal { command: name, child: Process::spawn(&mut command), keyboard, screen, shown: vec![] }
    }

    #[track_caller]
    pub fn await_text(&mut self, text: &str) {
        let found = poll(|| self.shown().contains(text).then_some(()));
        assert!(found.is_some(), "expected {text:?} from {}:\n{}", self.command.clone(), self.shown());
    }

    /// Types `input`, and waits for the program to end. `out` has all that the terminal shows, without CRs.
    #[track_caller]
    pub fn finish(mut self, input: &str) -> Output {
        // The program may have ended already.
        let _ = self.keyboard.write_all([input, END_OF_INPUT].concat().as_bytes());
        let Some(status) = poll(|| self.child.try_wait().unwrap()) else {
            panic!("{} does not end:\n{}", self.command.clone(), self.shown());
        };
        drop(self.child);
        self.shown.extend(self.screen.iter().flatten());
        Output { command: self.command, status, out: text(&self.shown), err: String::new() }
    }

    pub fn shown(&mut self) -> String {
        self.shown.extend(self.screen.try_iter().flatten());
        text(&self.shown)
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace('\r', "")
}

/// The master and the device of a new terminal. `openpty` would leak both to the children of concurrent tests.
fn open() -> (File, File) {
    let open = |path: &str| File::options().read(true).write(true).custom_flags(libc::O_NOCTTY).open(path);
    let master = open("/dev/ptmx").expect("this test needs a pseudo-terminal");
    let mut name = [0_u8; 64];
    // SAFETY: the descriptor is open, and the length is that of the buffer.
    let results = unsafe {
        let fd = master.as_raw_fd();
        [libc::unlockpt(fd), libc::ptsname_r(fd, name.as_mut_ptr().cast(), name.len())]
    };
    assert_eq!(results, [0, 0]);
    let device = open(CStr::from_bytes_until_nul(&name).unwrap().to_str().unwrap()).unwrap();
    (master, device)
}
