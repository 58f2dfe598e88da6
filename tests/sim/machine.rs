//! A machine: disk, clock, power, and the node's process.

use crate::disk::{DiskSpeed, Liveness, ProcessDisk};
use crate::net::{Machine, Net};
use common::seam::bucket::Bucket;
use common::seam::simulation::{self, Host, SimulatedListener, SimulatedStream};
use common::testing::MemoryBucket;
use common::types::{Mono, Wall};
use config::Loaded;
use drave::broker::Broker;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use storage::disk::fault::{FaultDisk, Rng};
use storage::disk::{Disk, WRITE_BACK_CHUNK};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// The earliest wall clock at the start of a simulation: 2024.
const MIN_WALL: Wall = Wall::from_unix_ms(1_704_067_200_000);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Milliseconds since the start of the simulation; a clone shares the same state.
#[derive(Clone)]
pub struct Time {
    passed: Arc<AtomicU64>,
    wall_at_start: Wall,
}

impl Time {
    /// The wall clock starts in one of the next thirty years.
    pub fn new(seed: u64) -> Time {
        Time { passed: Arc::default(), wall_at_start: MIN_WALL.plus(days(seed ^ 0x7761_6c6c, 10_000)) }
    }

    pub fn now(&self) -> u64 {
        self.passed.load(Ordering::Relaxed)
    }

    pub fn tick(&self) {
        self.passed.fetch_add(1, Ordering::Relaxed);
    }

    fn wall(&self) -> Wall {
        self.wall_at_start.plus(Duration::from_millis(self.now()))
    }
}

/// A random time of up to `longest` days, at least one.
fn days(seed: u64, longest: usize) -> Duration {
    DAY + DAY * Rng::new(seed).below(longest) as u32
}

thread_local! {
    static CURRENT: Cell<(u64, Machine)> = const { Cell::new((0, 0)) };
    /// The object store that all machines share.
    pub static BUCKET: MemoryBucket = MemoryBucket::default();
}

/// Machine whose process runs now.
pub fn running() -> Machine {
    CURRENT.get().1
}

/// Prefix of log lines: simulated time and machine.
pub struct SimulatedTime;

impl FormatTime for SimulatedTime {
    fn format_time(&self, to: &mut Writer<'_>) -> std::fmt::Result {
        let (now, machine) = CURRENT.get();
        write!(to, "{now:06} {machine:>3}")
    }
}

/// The system that one process sees.
pub struct ProcessHost {
    pub id: Machine,
    pub net: Net,
    pub time: Time,
    pub first_reading: Mono,
    pub wall_offset: Arc<AtomicI64>,
    pub boot: String,
    pub disk: Arc<ProcessDisk>,
    pub write_back_chunk: u64,
    pub data: DiskSpeed,
    pub metadata: DiskSpeed,
}

impl Host for ProcessHost {
    fn first_reading(&self) -> Mono {
        self.first_reading
    }

    fn wall(&self) -> Wall {
        Wall::from_unix_ms(self.time.wall().unix_ms() + self.wall_offset.load(Ordering::Relaxed))
    }

    fn boot_id(&self) -> String {
        self.boot.clone()
    }

    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn write_back_chunk(&self) -> u64 {
        self.write_back_chunk
    }

    fn bucket(&self) -> Arc<dyn Bucket> {
        Arc::new(BUCKET.with(Clone::clone))
    }

    fn data_turn(&self) -> BoxFuture<'static, ()> {
        self.data.turn()
    }

    fn metadata_turn(&self) -> BoxFuture<'static, ()> {
        self.metadata.turn()
    }

    fn listen(&self, at: SocketAddr) -> io::Result<Arc<dyn SimulatedListener>> {
        self.net.listen(at)
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Arc<dyn SimulatedStream>>> {
        self.net.connect(self.id, to)
    }
}

/// A process with a runtime and a clock of its own.
pub struct Process {
    host: Arc<ProcessHost>,
    runtime: Runtime,
}

impl Process {
    pub fn start(host: ProcessHost, main: impl Future<Output = ()> + Send + 'static) -> Process {
        let host = Arc::new(host);
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O");
        simulation::within(host.clone(), || runtime.spawn(main));
        Process { host, runtime }
    }

    /// Runs for `ms` of its own time.
    pub fn step(&self, ms: u64) {
        CURRENT.set((self.host.time.now(), self.host.id));
        simulation::within(self.host.clone(), || {
            self.runtime.block_on(async { sleep(Duration::from_millis(ms)).await });
        });
    }

    /// Calls `work` as a part of the process, without advancing its time.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _entered = self.runtime.enter();
        simulation::within(self.host.clone(), work)
    }

    /// The process was paused for `ms` while its clock went on.
    pub fn oversleep(&self, ms: u64) {
        simulation::within(self.host.clone(), || {
            self.runtime.block_on(tokio::time::advance(Duration::from_millis(ms)));
        });
    }

    /// Kills the process, whatever it is doing.
    pub fn kill(self) {
        self.host.disk.liveness.end();
        let Process { host, runtime } = self;
        simulation::within(host, || drop(runtime));
    }
}

/// State of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Starting,
    Serving,
    /// With the reason.
    Ended(String),
}

/// Handle of a node's process.
#[derive(Clone)]
pub struct Node {
    pub stage: Arc<Mutex<Stage>>,
    pub view: Arc<Mutex<Option<drave::broker::View>>>,
    pub stop: Arc<Mutex<Option<oneshot::Sender<()>>>>,
}

impl Node {
    pub fn new() -> (Node, oneshot::Receiver<()>) {
        let (stop, stopped) = oneshot::channel();
        let node = Node {
            stage: Arc::new(Mutex::new(Stage::Starting)),
            view: Arc::default(),
            stop: Arc::new(Mutex::new(Some(stop))),
        };
        (node, stopped)
    }

    /// Does what the `drave` command does: starts and serves until a failure or a signal.
    pub async fn run(self, loaded: Loaded, stopped: oneshot::Receiver<()>) {
        let broker = match Broker::start(loaded).await {
            Ok(broker) => broker,
            Err(error) => return *self.stage.lock() = Stage::Ended(error.to_string()),
        };
        broker.admit_clients();
        *self.view.lock() = Some(broker.view());
        *self.stage.lock() = Stage::Serving;
        let why = tokio::select! {
            biased;
            _ = stopped => "stopped on request".to_owned(),
            failure = broker.failure() => failure.to_string(),
        };
        broker.stop().await;
        *self.stage.lock() = Stage::Ended(why);
    }
}

/// The parts of a machine that outlast its processes.
pub struct Hardware {
    pub id: Machine,
    pub disk: FaultDisk,
    /// Speed of the log directories.
    pub data: DiskSpeed,
    /// Speed of the metadata log.
    pub metadata: DiskSpeed,
    /// The monotonic clock at the start of a process: far from 0.
    first_reading: Mono,
    /// The error of the wall clock, ms.
    pub wall_offset: Arc<AtomicI64>,
    pub boots: u64,
    write_back_chunk: u64,
}

impl Hardware {
    pub fn new(id: Machine, seed: u64) -> Hardware {
        Hardware {
            id,
            disk: FaultDisk::new(seed ^ u64::from(id)),
            data: DiskSpeed::new(seed ^ u64::from(id) << 8),
            metadata: DiskSpeed::new(seed ^ u64::from(id) << 16),
            first_reading: Mono::MIN.plus(days(seed ^ u64::from(id) << 24, 1_000)),
            wall_offset: Arc::default(),
            boots: 1,
            write_back_chunk: WRITE_BACK_CHUNK,
        }
    }

    /// Makes the kilobytes of a simulation leave the page cache, need write-back, and saturate a slow disk.
    pub fn limit_memory(&mut self) {
        self.disk.limit_page_cache();
        self.write_back_chunk = 32;
    }

    pub fn host(&self, net: &Net, time: &Time) -> ProcessHost {
        let disk = ProcessDisk { disk: self.disk.clone(), liveness: Liveness::default() };
        ProcessHost {
            id: self.id,
            net: net.clone(),
            time: time.clone(),
            first_reading: self.first_reading,
            wall_offset: self.wall_offset.clone(),
            boot: format!("boot {} of machine {}", self.boots, self.id),
            disk: Arc::new(disk),
            write_back_chunk: self.write_back_chunk,
            data: self.data.clone(),
            metadata: self.metadata.clone(),
        }
    }
}
