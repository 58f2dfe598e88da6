//! A state machine for tests, and sole voters.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft::{
    CommandFilter, DiskExecutor, FrozenState, LogPosition, NoPeers, Quorum, QuorumSettings, QuorumStatus,
    RestoreError, StartError, StateMachine,
};
use storage::disk::Disk;

pub const SECRET: &str = "opensesame";
/// The command that removes [`SECRET`] from the recorded ones.
pub const FORGET: &str = "forget";

type Entries = Vec<(LogPosition, Vec<u8>)>;

/// Records all commands with their positions. The result of a command is the number of commands so far.
#[derive(Clone, Default)]
pub struct Recorder {
    pub entries: Arc<Mutex<Entries>>,
    /// It reports no dropped secrets, like earlier releases.
    pub erases_nothing: bool,
    /// No command was applied since the last snapshot was restored.
    pub is_restored: bool,
}

impl Recorder {
    pub fn commands(&self) -> Vec<Vec<u8>> {
        self.entries.lock().unwrap().iter().map(|(_, command)| command.clone()).collect()
    }
}

impl StateMachine for Recorder {
    fn apply(&mut self, at: LogPosition, command: &[u8]) -> Bytes {
        assert_ne!(command, b"panic", "a command to panic");
        self.is_restored = false;
        let mut entries = self.entries.lock().unwrap();
        if command == FORGET.as_bytes() {
            entries.retain(|(_, command)| command != SECRET.as_bytes());
        }
        entries.push((at, command.to_vec()));
        Bytes::from(entries.len().to_string())
    }

    fn freeze(&self) -> FrozenState {
        let entries = self.entries.lock().unwrap().clone();
        Box::new(move |out| {
            for (at, command) in entries {
                out.write_all(&at.term.to_be_bytes())?;
                out.write_all(&at.index.to_be_bytes())?;
                out.write_all(&(command.len() as u32).to_be_bytes())?;
                out.write_all(&command)?;
            }
            Ok(())
        })
    }

    fn restore(&mut self, _at: LogPosition, mut bytes: &[u8]) -> Result<(), RestoreError> {
        let mut entries = Vec::new();
        while !bytes.is_empty() {
            let (head, rest) = bytes.split_at_checked(20).ok_or_else(|| RestoreError("cut short".into()))?;
            let number = |at: usize| u64::from_be_bytes(head[at..at + 8].try_into().unwrap());
            let len = u32::from_be_bytes(head[16..].try_into().unwrap()) as usize;
            entries.push((LogPosition { term: number(0), index: number(8) }, rest[..len].to_vec()));
            bytes = &rest[len..];
        }
        *self.entries.lock().unwrap() = entries;
        self.is_restored = true;
        Ok(())
    }

    fn has_dropped_secret(&self) -> bool {
        let is_forget = |(_, command): &(_, Vec<u8>)| command == FORGET.as_bytes();
        !self.erases_nothing
            && !self.is_restored
            && self.entries.lock().unwrap().last().is_some_and(is_forget)
    }

    fn dropped_secrets(&self) -> Option<CommandFilter> {
        let is_dropped = !self.erases_nothing && !self.commands().contains(&SECRET.into());
        Some(Arc::new(move |command| is_dropped && command == SECRET.as_bytes()))
    }
}

pub fn settings(executor: DiskExecutor) -> QuorumSettings {
    QuorumSettings { executor, ..QuorumSettings::new(1, PathBuf::from("/meta")) }
}

pub fn sole_voter() -> BTreeMap<u64, String> {
    BTreeMap::from([(1, String::new())])
}

pub async fn start(
    settings: QuorumSettings,
    disk: Arc<dyn Disk>,
    recorder: &Recorder,
) -> Result<Quorum, StartError> {
    Quorum::start(settings, disk, Box::new(recorder.clone()), NoPeers).await
}

/// Starts a sole voter, for the first time or again, and waits until it leads.
pub async fn start_leader(settings: QuorumSettings, disk: Arc<dyn Disk>, recorder: &Recorder) -> Quorum {
    let quorum = start(settings, disk, recorder).await.unwrap();
    if quorum.is_empty() {
        quorum.initialize(sole_voter()).await.unwrap();
    }
    wait_for(&quorum, |status| status.leader_ready).await;
    quorum
}

pub async fn wait_for(quorum: &Quorum, wanted: impl FnMut(&QuorumStatus) -> bool) -> QuorumStatus {
    quorum.status().wait_for(wanted).await.expect("the supervisor outlives the quorum").clone()
}

pub async fn propose(quorum: &Quorum, command: &str) -> raft::Committed {
    quorum.propose(Bytes::copy_from_slice(command.as_bytes())).await.unwrap()
}
