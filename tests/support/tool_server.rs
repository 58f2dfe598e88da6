//! Runs Kafka's tools in one JVM, because starting a JVM takes longer than most of them run.

use super::java::java_program;
use super::kafka::main_class;
use super::process::{Output, Process, hang_limit};
use std::cell::Cell;
use std::io::{self, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{ChildStdout, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};

thread_local! {
    /// The JVM of the test that runs on this thread. It is taken out during a call, so that a failed call ends it.
    static SERVER: Cell<Option<Server>> = const { Cell::new(None) };
}

struct Server {
    process: Process,
    replies: Receiver<(i32, String, String)>,
}

/// Runs one of Kafka's tools, named like its script without `.sh`, in the JVM of this test.
pub fn quick_tool(name: &str, args: &[&str], stdin: &str) -> Output {
    let mut server = SERVER.take().unwrap_or_else(Server::start);
    let request = request(&[&[main_class(name)], args].concat(), stdin);
    server.process.stdin.as_mut().unwrap().write_all(&request).expect("the JVM runs");
    let command = format!("{name} {}", args.join(" "));
    let reply = server.replies.recv_timeout(hang_limit());
    let (status, out, err) = reply.unwrap_or_else(|error| panic!("{command}: {error}"));
    SERVER.set(Some(server));
    Output { command, status: ExitStatus::from_raw(status << 8), out, err }
}

impl Server {
    fn start() -> Server {
        let mut command = java_program("ToolServer", &["-Dlog.level=OFF"]);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut output = BufReader::new(process.stdout.take().unwrap());
        let (sender, replies) = channel();
        std::thread::spawn(move || {
            while let Ok(answer) = reply(&mut output)
                && sender.send(answer).is_ok()
            {}
        });
        Server { process, replies }
    }
}

/// Format described in `ToolServer.java`.
fn request(command: &[&str], stdin: &str) -> Vec<u8> {
    let mut bytes = (command.len() as u32).to_be_bytes().to_vec();
    for text in command.iter().chain([&stdin]) {
        bytes.extend((text.len() as u32).to_be_bytes());
        bytes.extend(text.as_bytes());
    }
    bytes
}

fn reply(from: &mut BufReader<ChildStdout>) -> io::Result<(i32, String, String)> {
    let status = number(from)?;
    Ok((status as i32, text(from)?, text(from)?))
}

fn number(from: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    from.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

fn text(from: &mut impl Read) -> io::Result<String> {
    let mut bytes = vec![0; number(from)? as usize];
    from.read_exact(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
