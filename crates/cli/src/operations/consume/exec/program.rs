//! Runs the user's command for one record. No part of a record enters the command line.

use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use client::ConsumedRecord;
use common::seam;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};

const PREFIX: &str = "DRAVE_RECORD_";
/// For the key and the headers together. Linux starts no program with a variable of more than 128 KiB.
const MAX_VARIABLE_BYTES: usize = 64 << 10;
/// The shell has not found the program, or cannot execute it.
const NOT_STARTED: [i32; 2] = [126, 127];

/// A command line for `sh`.
#[derive(Debug)]
pub(crate) struct JobProgram(String);

impl JobProgram {
    /// A syntax error has the status of an ordinary failure, so it is ruled out first.
    pub fn checked(command: String) -> Result<JobProgram, CommandError> {
        let program = JobProgram(command);
        let check = Command::new("sh").args(["-n", "-c", "--", &program.0]).stdin(Stdio::null()).output();
        let check = check.map_err(|error| not_started(&error.to_string()))?;
        if program.0.trim().is_empty() || !check.status.success() {
            let why = String::from_utf8_lossy(&check.stderr);
            return Err(CommandError::Usage(format!("--exec needs a shell command. {}", why.trim())));
        }
        Ok(program)
    }

    /// Fails if the program cannot be started.
    pub async fn run(&self, record: &ConsumedRecord, input: Vec<u8>) -> Result<ExitStatus, CommandError> {
        let mut command = Command::new("sh");
        // In a process group of its own, the program does not get the terminal's Ctrl-C.
        command.args(["-c", "--", &self.0]).stdin(Stdio::piped()).process_group(0);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_bytes().starts_with(PREFIX.as_bytes()))
        {
            command.env_remove(name);
        }
        let (variables, omitted) = variables(record);
        if omitted > 0 {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            warn(&format!(
                "job {topic}:{partition}:{offset} has a key or headers that fit in no variable; with --output json, \
                 the program gets them on standard input"
            ));
        }
        command.envs(variables);
        let finished = seam::run_blocking(move || -> io::Result<ExitStatus> {
            let mut child = command.spawn()?;
            // A program need not read its input.
            let _ = child.stdin.take().map(|mut stdin| stdin.write_all(&input));
            child.wait()
        });
        match finished.await {
            Ok(status) if status.code().is_some_and(|code| NOT_STARTED.contains(&code)) => {
                let ConsumedRecord { topic, partition, offset, .. } = record;
                Err(not_started(&format!("{status} for job {topic}:{partition}:{offset}")))
            }
            status => status.map_err(|error| not_started(&error.to_string())),
        }
    }
}

fn not_started(why: &str) -> CommandError {
    CommandError::Refused(format!(
        "the program of --exec cannot be started ({why}): check its path and permissions. No job has used an attempt for that"
    ))
}

/// Also returns the number of those that are too large, or contain a null byte.
fn variables(record: &ConsumedRecord) -> (Vec<(String, OsString)>, usize) {
    let numbers = [
        ("PARTITION", record.partition.into()),
        ("OFFSET", record.offset),
        ("TIMESTAMP", record.timestamp),
        ("DELIVERIES", record.deliveries.unwrap_or(1).into()),
    ];
    let mut all =
        Vec::from_iter(numbers.map(|(name, value)| (format!("{PREFIX}{name}"), value.to_string().into())));
    all.push((format!("{PREFIX}TOPIC"), record.topic.to_string().into()));
    let headers = record.headers.iter().map(|(name, value)| {
        let name = name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        (format!("{PREFIX}HEADER_{name}"), value.as_deref().unwrap_or_default())
    });
    let (mut room, mut omitted) = (MAX_VARIABLE_BYTES, 0);
    for (name, value) in
        record.key.as_deref().map(|key| (format!("{PREFIX}KEY"), key)).into_iter().chain(headers)
    {
        match room.checked_sub(name.len() + value.len()).filter(|_| !value.contains(&0)) {
            Some(rest) => {
                room = rest;
                all.push((name, OsStr::from_bytes(value).to_owned()));
            }
            None => omitted += 1,
        }
    }
    (all, omitted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::TimestampType;

    fn record(key: &[u8]) -> ConsumedRecord {
        ConsumedRecord {
            topic: "jobs".into(),
            partition: 1,
            offset: 7,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: Some(key.to_vec().into()),
            value: None,
            headers: vec![("trace-id=x".into(), Some("$(exit 1)".into()))],
            deliveries: Some(2),
            is_transactional: false,
        }
    }

    async fn succeeds(command: &str, key: &[u8]) -> Result<bool, CommandError> {
        Ok(JobProgram::checked(command.into())?.run(&record(key), vec![b'x'; 1 << 20]).await?.success())
    }

    #[tokio::test]
    async fn a_record_stays_data_whatever_it_contains() {
        let expected = r#"[ "$DRAVE_RECORD_KEY $DRAVE_RECORD_OFFSET $DRAVE_RECORD_HEADER_TRACE_ID_X" = '; x 7 $(exit 1)' ]"#;
        assert!(succeeds(expected, b"; x").await.unwrap());
        for key in [&b"a\0b"[..], &[b'k'; 200_000]] {
            assert!(
                succeeds("[ ${DRAVE_RECORD_KEY-none} = none ] && [ $(wc -c) = 1048576 ]", key).await.unwrap()
            );
        }
    }

    #[tokio::test]
    async fn a_failure_differs_from_a_program_that_cannot_be_started() {
        assert!(!succeeds("exit 3", b"").await.unwrap() && !succeeds("kill -9 $$", b"").await.unwrap());
        for command in ["/missing 2>/dev/null", "/ 2>/dev/null", "echo 'open", " "] {
            assert!(succeeds(command, b"").await.is_err(), "{command}");
        }
    }
}
