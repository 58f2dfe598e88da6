//! The part of `drave dev` that runs in a node's process.

use super::{DevError, DevOptions, print_line, settings};
use config::Loaded;
use drave::broker::Broker;
use drave::monitoring::Monitoring;
use metadata::controller::NewTopic;
use serde::{Deserialize, Serialize};

/// The only line that a node writes to its standard output.
#[derive(Default, Deserialize, Serialize)]
pub struct DevNodeReport {
    pub cluster_id: String,
    /// `None` if the console is disabled.
    pub console_url: Option<String>,
}

/// The work between the start of a node and its report.
pub struct DevNodeTask {
    nodes: usize,
    topics: Vec<NewTopic>,
}

impl DevNodeTask {
    /// The overrides of `options` are all settings of the node.
    pub fn load(options: &DevOptions) -> Result<(Loaded, DevNodeTask), DevError> {
        // The supervisor has printed the warnings, once for all nodes.
        let loaded = Loaded { warnings: vec![], ..settings::load(&options.overrides)? };
        Ok((loaded, DevNodeTask { nodes: options.nodes.into(), topics: settings::topics(&options.topics)? }))
    }

    /// Tells the supervisor when the node is ready for tests.
    pub async fn report(self, broker: &Broker, monitoring: &Monitoring) -> Result<(), String> {
        let cluster_id = broker.await_topics(self.nodes, self.topics).await?;
        let report = DevNodeReport { cluster_id, console_url: monitoring.console_link() };
        print_line(&serde_json::json!(report)).map_err(|error| error.to_string())
    }
}
