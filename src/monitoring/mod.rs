//! Metrics for Prometheus and health checks, over HTTP. The same listeners serve the console.
//!
//! ```text
//!   requests ──► metrics (counters) ──┐
//!   owners ────► snapshots ───────────┼──► Observation ──► catalogue ──► Page
//!   coordinators ► lag of groups ─────┤    once per scrape, on a thread that serves no clients
//!   leaders ─────► share groups ──────┘
//! ```

mod catalogue;
mod counters;
mod delays;
mod health;
mod names;
mod observation;
mod page;
mod problems;
mod process;
mod routes;
mod telemetry;

pub use observation::BrokerState;

use crate::api::Node;
use crate::api::context::FILTERED_LOG;
use crate::console::Console;
use crate::http::{HttpBindError, HttpRoutes, HttpServer, serve_registry, tls_for_browsers};
use common::seam::{self, Clock};
use config::{BrokerConfig, MonitoringSettings};
use counters::{CounterHistory, CounterState, WINDOW};
use health::Readiness;
use names::NamingRules;
use observation::{Observation, ProcessObservation};
use page::Page;
use process::ProcessUsage;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::runtime::Handle;
use transport::http::{HttpClient, HttpError};
use transport::wire::tagged;

/// The time between two checks for problems if nobody asks for them.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(15);
const OMITTED_LINES: &str =
    "Lines about changes and denied requests are omitted: they need Alter on the cluster.\n";

#[derive(Debug, thiserror::Error)]
pub enum MonitoringError {
    #[error(transparent)]
    Listen(#[from] HttpBindError),
    #[error("cannot use the schema registry: {0}; check drave.schema.registry.*")]
    SchemaRegistry(HttpError),
    #[error("drave.client.telemetry.receiver: {0}")]
    TelemetryReceiver(HttpError),
    #[error("cannot start an HTTP thread: {0}")]
    Thread(std::io::Error),
}

/// Serves the metrics and the health of this process.
#[derive(Clone)]
pub struct Monitoring(Arc<Shared>);

struct Shared {
    /// Serves the clients of the broker.
    runtime: Handle,
    clock: Clock,
    config: MonitoringSettings,
    /// Returns the newest log lines.
    log: fn() -> String,
    filtered_log: OnceLock<fn() -> String>,
    state: Mutex<BrokerState>,
    /// Set once the node serves.
    node: Arc<OnceLock<Node>>,
    history: CounterHistory,
    readiness: Readiness,
    console: Console,
    /// For the receiver of the metrics that clients send.
    telemetry: Option<Arc<HttpClient>>,
}

impl Monitoring {
    /// Listens on `drave.http.listeners`, on a thread of its own. Must run in the runtime that serves clients. `log`
    /// returns the newest log lines.
    pub fn start(config: &BrokerConfig, log: fn() -> String) -> Result<Monitoring, MonitoringError> {
        let runtime = Handle::current();
        let clock = Clock::start();
        let history = CounterHistory::begin(CounterState::read(None, &runtime));
        let server = HttpServer::bind(&config.monitoring.listeners.0)?;
        let console =
            Console::new(&config.monitoring, server.address()).map_err(MonitoringError::SchemaRegistry)?;
        let telemetry = config.telemetry.receiver.as_ref().map(telemetry::client).transpose();
        let monitoring = Monitoring(Arc::new(Shared {
            runtime,
            clock,
            config: config.monitoring.clone(),
            log,
            filtered_log: OnceLock::new(),
            state: Mutex::new(BrokerState::Recovering),
            node: Arc::default(),
            history,
            readiness: Readiness::default(),
            console,
            telemetry: telemetry.map_err(MonitoringError::TelemetryReceiver)?,
        }));
        seam::Thread::spawn("monitoring", monitoring.clone().run(server), ())
            .map_err(MonitoringError::Thread)?;
        let registry = &config.monitoring.schema_registry;
        if registry.is_built_in() && config.roles.broker {
            let server = HttpServer::bind_all("drave.schema.registry.listeners", &registry.listeners.0)?;
            server.address().inspect(|address| tracing::info!("the schema registry listens on {address}"));
            let serving = serve_registry(server, monitoring.0.node.clone());
            seam::Thread::spawn("schema-registry", serving, ()).map_err(MonitoringError::Thread)?;
        }
        Ok(monitoring)
    }

    /// `log` returns the newest log lines except [user actions](common::USER_ACTION), for clients that may not alter
    /// the cluster.
    pub fn offer_filtered_log(&self, log: fn() -> String) {
        self.0.filtered_log.get_or_init(|| log);
    }

    async fn run(self, server: HttpServer) {
        let mut routes = HttpRoutes::default();
        self.0.console.add_routes(&mut routes);
        self.add_routes(&mut routes);
        server.spawn(routes, self.0.node.clone(), tls_for_browsers);
        tokio::join!(self.keep_history(), self.log_problems());
    }

    /// The node serves clients from now on.
    pub fn serving(&self, node: Node) {
        if let Node::Broker(broker) = &node
            && let Some(receiver) = &self.0.telemetry
            && let Some(metrics) = broker.telemetry.take_receiver()
        {
            seam::spawn(telemetry::forward(metrics, receiver.clone()));
        }
        problems::register(&node);
        self.0.console.serving(node.clone());
        let monitoring = self.clone();
        let _ = node.reports.set(Box::new(move |name| monitoring.report(name)));
        if self.0.node.set(node).is_ok() {
            *self.0.state.lock() = BrokerState::Running;
        }
    }

    /// The address of the console, with its login key. `None` until the node serves, or without a console.
    pub fn console_link(&self) -> Option<String> {
        self.0.console.link(self.0.node.get()?)
    }

    /// The node stops, and should get no more clients.
    pub fn stopping(&self) {
        *self.0.state.lock() = BrokerState::ShuttingDown;
    }

    fn state(&self) -> BrokerState {
        *self.0.state.lock()
    }

    /// A report for administrators. `None` if there is none with this name.
    fn report(&self, name: &str) -> Option<String> {
        match name {
            tagged::DELAYS => Some(delays::report(&self.observe())),
            tagged::METRICS => Some(self.metrics(NamingRules::default()).collect()),
            tagged::LOG => Some((self.0.log)()),
            FILTERED_LOG => Some(self.0.filtered_log.get()?() + OMITTED_LINES),
            _ => None,
        }
    }

    /// Takes tens of milliseconds with thousands of partitions.
    fn observe(&self) -> Observation {
        let node = self.0.node.get();
        let counters = self.0.history.compare(CounterState::read(node, &self.0.runtime));
        Observation::of(
            node,
            ProcessObservation {
                state: self.state(),
                now_ms: self.0.clock.now().wall.unix_ms(),
                counters,
                process: ProcessUsage::read(),
            },
            self.0.config.max_partitions,
        )
    }

    /// All metrics.
    fn metrics(&self, names: NamingRules) -> Page {
        Page::new(self.observe(), names)
    }

    async fn log_problems(&self) {
        loop {
            tokio::time::sleep(PROBLEM_INTERVAL).await;
            if let (BrokerState::Running, Some(node)) = (self.state(), self.0.node.get()) {
                node.problems.check();
            }
        }
    }

    /// Keeps the counters for rates, also if nobody reads the metrics.
    async fn keep_history(&self) {
        loop {
            tokio::time::sleep(WINDOW).await;
            let node = self.0.node.get();
            drop(self.0.history.compare(CounterState::read(node, &self.0.runtime)));
        }
    }
}
