//! The metadata quorum, on a thread of its own, so that heartbeats and votes never wait for produce and fetch requests.

use super::components::BrokerComponents;
use super::error::MetadataRuntimeError;
use super::metadata_dir::{self, MetadataLocks};
use super::metadata_setup::{MetadataSetup, known_cluster_id};
use super::metadata_thread::{self, MetadataHandles, failure};
use super::registration::submit_until_decided;
use super::restore_guard::RestoreGuard;
use common::seam::Thread;
use config::METADATA_DIR;
use futures_util::{FutureExt, TryFutureExt};
use metadata::controller::{DistrustMetadata, FormCluster};
use metadata::{Metadata, features};
use peer::Bootstrap;
use raft::{QuorumState, QuorumStatus};
use std::pin::pin;
use std::time::Duration;
use storage::kafka_uuid;
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Longest wait of a stop for the disk. Acknowledged entries are on it already.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Between two log lines about a missing controller.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

pub struct MetadataRuntime {
    handles: MetadataHandles,
    bootstrap_failed: Mutex<oneshot::Receiver<MetadataRuntimeError>>,
    bootstrap: Bootstrap,
    restore_guard: RestoreGuard,
    configured_id: Option<String>,
    stop: oneshot::Sender<()>,
    thread: Thread,
}

impl MetadataRuntime {
    /// Starts the thread, which owns `locks`. `configured_id` is `CLUSTER_ID`.
    pub async fn start(
        components: &BrokerComponents,
        locks: MetadataLocks,
        configured_id: Option<String>,
    ) -> Result<MetadataRuntime, MetadataRuntimeError> {
        let (reply, started) = oneshot::channel();
        let (failed, bootstrap_failed) = oneshot::channel();
        let dir = components.config.metadata_log_dir.join(METADATA_DIR);
        let restore_guard = RestoreGuard::read(&*components.env.disk, &dir)?;
        let mut setup = MetadataSetup::new(components, dir, configured_id.clone())?;
        setup.settings.is_restored = restore_guard.is_restored();
        setup.is_in_doubt = restore_guard.is_in_doubt();
        let bootstrap = setup.bootstrap.clone();
        let (stop, stopped) = oneshot::channel();
        let thread = Thread::spawn("metadata", metadata_thread::run(setup, reply, failed, stopped), locks)?;
        let ended = |_| MetadataRuntimeError::Failed("its thread exited".into());
        let handles = started.await.map_err(ended)??;
        let bootstrap_failed = Mutex::new(bootstrap_failed);
        Ok(MetadataRuntime {
            handles,
            bootstrap_failed,
            bootstrap,
            restore_guard,
            configured_id,
            stop,
            thread,
        })
    }

    /// Waits until this node is in a cluster, and checks that it is the configured one.
    pub async fn join(&self, components: &BrokerComponents) -> Result<(), MetadataRuntimeError> {
        let mut bootstrap_failed = self.bootstrap_failed.lock().await;
        tokio::select! {
            joined = self.join_or_form(components) => joined,
            Ok(error) = &mut *bootstrap_failed => Err(error),
        }
    }

    pub(crate) fn handles(&self) -> &MetadataHandles {
        &self.handles
    }

    pub fn metadata(&self) -> Metadata {
        self.handles.metadata.clone()
    }

    /// Runs a task on the metadata thread.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.handles.runtime.spawn(task.boxed())
    }

    pub fn is_sole_voter(&self) -> bool {
        let status = self.handles.metadata.status().borrow().clone();
        status.voters.keys().eq([&status.node_id])
    }

    /// Returns once the quorum has failed, with the reason.
    pub async fn failure(&self) -> MetadataRuntimeError {
        failure(&self.handles).await
    }

    /// The quorum has not failed.
    pub fn is_running(&self) -> bool {
        self.failure().now_or_never().is_none()
    }

    /// If this node leads the quorum, transfers the leadership to another voter that takes it in time.
    pub async fn hand_over(&self) {
        self.handles.quorum.hand_over().await;
    }

    /// Stops the thread once its log is on disk, or after `STOP_TIMEOUT`.
    pub async fn stop(self) {
        // Fails if the thread has ended already.
        let _ = self.stop.send(());
        wait_for_end(self.thread).await;
    }

    async fn join_or_form(&self, components: &BrokerComponents) -> Result<(), MetadataRuntimeError> {
        self.wait_for_leader().await?;
        if self.is_sole_voter() {
            self.bootstrap.check_sole_voter(&self.handles.client).await?;
        }
        let known = known_cluster_id(components)?.or(self.configured_id.clone());
        let cluster_id = known.unwrap_or_else(|| kafka_uuid::encode(kafka_uuid::fresh()));
        // The command is idempotent, and returns the id of a cluster that exists.
        let command =
            FormCluster { cluster_id, features: vec![], users: metadata_dir::formatted_users(components)? };
        let found = self.report_while(self.form_and_lift(components, command)).await?;
        if let Some(configured) = self.configured_id.clone().filter(|configured| *configured != found) {
            return Err(MetadataRuntimeError::ClusterId { configured, found });
        }
        if components.config.roles.broker {
            // Otherwise the broker would compare its logs with metadata that a restored quorum lacks.
            self.report_while(self.handles.quorum.agreement()).await;
        }
        components.dirs.set_cluster_id(&found)?;
        self.handles.client.set_cluster(&found);
        metadata_dir::add_checksums(components);
        self.report_lost_entries(components).await?;
        self.restore_guard.renew(&*components.env.disk);
        metadata_dir::write_cluster_id(components, &found)
    }

    /// Returns the cluster id. A controller that waits for the lift does not answer the command until then.
    async fn form_and_lift(
        &self,
        components: &BrokerComponents,
        command: FormCluster,
    ) -> Result<String, MetadataRuntimeError> {
        let MetadataHandles { metadata, quorum, service, .. } = &self.handles;
        let form = submit_until_decided(metadata, command).map_err(MetadataRuntimeError::Form);
        let lift = peer::lift(components.config.node_id, quorum, &service.admin, metadata).err_into();
        let (cluster_id, ()) = tokio::try_join!(form, lift)?;
        Ok(cluster_id)
    }

    /// The active controller may not know that it lacks entries. This node has no doubt left if it has led itself.
    async fn report_lost_entries(&self, components: &BrokerComponents) -> Result<(), MetadataRuntimeError> {
        let report = if components.config.roles.broker {
            DistrustMetadata::ReportedByBroker(components.config.node_id)
        } else {
            DistrustMetadata::ReportedByController
        };
        let is_needed = self.handles.quorum.confirm_log() && self.restore_guard.knows_of_lost_entries();
        let mut next = is_needed.then_some(report);
        while let Some(command) = next {
            next = submit_until_decided(&self.handles.metadata, command)
                .await
                .map_err(MetadataRuntimeError::Form)?;
        }
        Ok(())
    }

    /// Logs at intervals why `waiting` has not ended.
    async fn report_while<T>(&self, waiting: impl Future<Output = T>) -> T {
        let mut waiting = pin!(waiting);
        loop {
            tokio::select! {
                biased;
                output = &mut waiting => return output,
                () = self.report_later() => {}
            }
        }
    }

    async fn report_later(&self) {
        sleep(REPORT_INTERVAL).await;
        let silent = self.handles.service.admin.silent_majority().await;
        if silent.is_empty() && features::needs_lift(&self.handles.metadata.image()) && self.has_agreed() {
            // The lift logs its own reasons.
            return;
        }
        let requirement = self.restore_guard.election_requirement(self.handles.quorum.is_repairing());
        let silent: String = silent.iter().map(|node| format!("; node {node} does not respond")).collect();
        let errors = self.handles.client.last_errors();
        tracing::info!("still waiting for a controller; {requirement}{silent}{errors}");
    }

    fn has_agreed(&self) -> bool {
        self.handles.quorum.agreement().now_or_never().is_some()
    }

    /// A restarted node may know a leader that it cannot reach.
    async fn wait_for_leader(&self) -> Result<(), MetadataRuntimeError> {
        let mut status = self.handles.metadata.status();
        let is_settled =
            |status: &QuorumStatus| status.leader.is_some() || matches!(status.state, QuorumState::Failed(_));
        let settled = self.report_while(status.wait_for(is_settled)).await;
        match &settled.map_err(|_| MetadataRuntimeError::Failed("it stopped".into()))?.state {
            QuorumState::Failed(reason) => Err(MetadataRuntimeError::Failed(reason.clone())),
            _ => Ok(()),
        }
    }
}

async fn wait_for_end(thread: Thread) {
    match timeout(STOP_TIMEOUT, thread.join()).await {
        Ok(true) => {}
        Ok(false) => tracing::error!("the metadata thread panicked during shutdown"),
        Err(_) => tracing::error!("shut down without closing the metadata log: its disk is not responding"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stop_does_not_wait_for_a_disk_forever() {
        let (release, stuck) = std::sync::mpsc::channel::<()>();
        let thread = Thread::spawn("stuck", async move { _ = stuck.recv() }, ()).unwrap();
        wait_for_end(thread).await;
        assert!(release.send(()).is_ok(), "the thread is still stuck");
    }
}
