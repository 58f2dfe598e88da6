//! The kinds of faults.

use FaultKind::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Kill,
    KillAll,
    Stop,
    Pause,
    /// Successive leaders of a partition are killed.
    Hunt,
    /// A leader fails before it learns of a new member of its ISR.
    Stranding,
    /// A node is down for longer than the short retention settings.
    Absence,
    /// Of one machine, which may also lose disks.
    PowerFailure,
    /// A power failure of all machines.
    Blackout,
    OneWayCut,
    TwoWayCut,
    Isolation,
    Latency,
    LowBandwidth,
    Reset,
    /// Addresses lead to other nodes, as with stale DNS records.
    WrongAddresses,
    SlowDisk,
    FailingDisk,
    /// Also accompanies power failures.
    DamagedFiles,
    RestoredDisk,
    ClockStep,
    /// A clock is wrong by days.
    WrongDate,
    /// All nodes shut down cleanly at once.
    StopAll,
    /// Every link between nodes has latency.
    SlowNetwork,
    /// The data disk keeps working.
    StalledMetadata,
    DamagedCheckpoint,
    /// The leader of the topic that allows it fails, and a follower that was down returns.
    UncleanElection,
    /// One connection stalls, so that a request arrives after its retry.
    LateRequest,
    /// A node shuts down cleanly, and stays down for a while.
    LongStop,
    /// All nodes do so, one after the other, and return in any order.
    LongStopAll,
}

/// The faults of most scenarios. Repeated ones are more frequent.
pub const USUAL: [FaultKind; 20] = [
    Kill,
    Kill,
    PowerFailure,
    Stop,
    OneWayCut,
    TwoWayCut,
    Isolation,
    Latency,
    Reset,
    Pause,
    SlowDisk,
    FailingDisk,
    PowerFailure,
    KillAll,
    Blackout,
    Hunt,
    Hunt,
    Stranding,
    Stranding,
    ClockStep,
];

pub const BASIC: [FaultKind; 22] = [
    Kill,
    KillAll,
    Stop,
    Pause,
    Hunt,
    Stranding,
    Absence,
    PowerFailure,
    Blackout,
    OneWayCut,
    TwoWayCut,
    Isolation,
    Latency,
    LowBandwidth,
    Reset,
    WrongAddresses,
    SlowDisk,
    FailingDisk,
    DamagedFiles,
    RestoredDisk,
    ClockStep,
    WrongDate,
];

pub const EXTRA: [FaultKind; 8] = [
    StopAll,
    SlowNetwork,
    StalledMetadata,
    DamagedCheckpoint,
    UncleanElection,
    LateRequest,
    LongStop,
    LongStopAll,
];
