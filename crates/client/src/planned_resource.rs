//! A topic or group with its present settings, and the changes that a queue needs.

use crate::configs::alterations;
use crate::topics::{TIMEOUT_MS, claim_field, creatable, create};
use crate::{ClientError, ClusterClient, ConfigOwner, DescribedConfig, Destination};
use common::types::ErrorCode;
use config::Overrides;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use transport::wire::queues::PartClaim;

pub struct PlannedResource {
    owner: ConfigOwner,
    pub name: String,
    /// False for a topic that must be created.
    pub exists: bool,
    /// For a new topic. `None` is the broker's default.
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    /// The values that are set on the resource itself before the change.
    own: Overrides,
    /// All values after the change. A new topic has its inherited ones only once it is checked.
    pub effective: Overrides,
    planned: Vec<(&'static str, String)>,
    /// Own values that are removed.
    reset: Vec<String>,
    /// Makes a new topic, or the dead-letter topic of a group, a part of a queue.
    pub(crate) claim: Option<PartClaim>,
    /// The group's claim is sent even if its settings stay.
    pub(crate) has_new_claim: bool,
}

impl PlannedResource {
    pub async fn read(
        cluster: &mut ClusterClient,
        owner: ConfigOwner,
        name: &str,
    ) -> Result<PlannedResource, ClientError> {
        let name = name.to_owned();
        match cluster.configs(owner, std::slice::from_ref(&name)).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                Ok(PlannedResource::missing(owner, name))
            }
            described => {
                Ok(PlannedResource::of(owner, name, described?.into_iter().flat_map(|(_, configs)| configs)))
            }
        }
    }

    /// A resource that exists with these settings.
    pub fn of(
        owner: ConfigOwner,
        name: String,
        configs: impl IntoIterator<Item = DescribedConfig>,
    ) -> PlannedResource {
        let mut found = PlannedResource { exists: true, ..PlannedResource::missing(owner, name) };
        for config in configs {
            let Some(value) = config.value else { continue };
            if config.source.is_own(owner, false) {
                found.own.insert(config.name.clone(), value.clone());
            }
            found.effective.insert(config.name, value);
        }
        found
    }

    fn missing(owner: ConfigOwner, name: String) -> PlannedResource {
        let (exists, partitions, replicas, own, effective, planned, reset, claim, has_new_claim) =
            Default::default();
        PlannedResource {
            owner,
            name,
            exists,
            partitions,
            replicas,
            own,
            effective,
            planned,
            reset,
            claim,
            has_new_claim,
        }
    }

    /// The user gets the permissions on a queue's own topic only with its creation, so a hidden one counts as missing.
    pub(crate) async fn read_part(
        cluster: &mut ClusterClient,
        name: &str,
        claim: PartClaim,
    ) -> Result<PlannedResource, ClientError> {
        let found = match PlannedResource::read(&mut cluster.optional(), ConfigOwner::Topic, name).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                PlannedResource::missing(ConfigOwner::Topic, name.to_owned())
            }
            found => found?,
        };
        Ok(PlannedResource { claim: Some(claim), ..found })
    }

    /// An empty value counts as none.
    pub fn own(&self, key: &str) -> Option<&str> {
        self.own.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub fn has_own_settings(&self) -> bool {
        !self.own.is_empty()
    }

    pub fn set(&mut self, key: &'static str, value: String) {
        self.effective.insert(key.to_owned(), value.clone());
        self.planned.retain(|(earlier, _)| *earlier != key);
        self.planned.push((key, value));
    }

    /// Sets a value unless the resource has its own.
    pub(crate) fn set_default(&mut self, key: &'static str, value: &str) {
        let value = self.own(key).unwrap_or(value).to_owned();
        self.set(key, value);
    }

    /// Sets the value of an option. Without one, an own value is kept and shown.
    pub(crate) fn set_option(&mut self, key: &'static str, value: Option<impl ToString>) {
        let kept = self.own(key).map(str::to_owned);
        if let Some(value) = value.map(|value| value.to_string()).or(kept) {
            self.set(key, value);
        }
    }

    /// Like [`PlannedResource::set_option`] for two keys that exclude each other. An option removes the other key.
    pub(crate) fn set_either(&mut self, options: [(&'static str, Option<i128>); 2]) {
        for [(key, value), (_, other)] in [options, [options[1], options[0]]] {
            if other.is_none() {
                self.set_option(key, value);
            } else if self.own(key).is_some() {
                self.reset.push(key.to_owned());
            }
        }
    }

    pub fn own_after_change(&self) -> Overrides {
        let mut own = self.own.clone();
        own.retain(|key, _| !self.reset.contains(key));
        own.extend(self.changes());
        own
    }

    pub fn is_changed(&self) -> bool {
        !self.changes().is_empty() || !self.reset.is_empty()
    }

    fn changes(&self) -> Vec<(String, String)> {
        let changed = self.planned.iter().filter(|(key, value)| self.own(key) != Some(value.as_str()));
        changed.map(|(key, value)| ((*key).to_owned(), value.clone())).collect()
    }

    pub fn subject(&self) -> String {
        self.owner.subject(&self.name)
    }

    /// The keys of the plan with their values. `None` removes a key.
    pub fn settings(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let planned = self.planned.iter().map(|(key, value)| (*key, Some(value.as_str())));
        planned.chain(self.reset.iter().map(|key| (key.as_str(), None)))
    }

    /// Fails if the cluster would refuse the change.
    pub async fn check(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        if !self.is_changed() {
            return Ok(());
        }
        if self.exists {
            return self.alter(cluster, true).await;
        }
        let request = CreateTopicsRequest::default()
            .with_topics(vec![self.new_topic()])
            .with_timeout_ms(TIMEOUT_MS)
            .with_validate_only(true);
        for topic in cluster.call(Destination::Controller, i16::MAX, &request).await?.topics {
            if topic.error_code == ErrorCode::TopicAlreadyExists.code() {
                // The next plan has the topic, unless it is hidden from this user.
                PlannedResource::read(cluster, self.owner, &self.name).await?;
            } else {
                let subject = self.owner.subject(&self.name);
                ClientError::check(&subject, topic.error_code, topic.error_message.as_deref())?;
            }
            let configs = topic.configs.into_iter().flatten();
            self.effective.extend(
                configs.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))),
            );
        }
        Ok(())
    }

    /// Returns false, and changes nothing, if a topic that was missing exists after all.
    pub async fn apply(&self, cluster: &mut ClusterClient) -> Result<bool, ClientError> {
        if !self.exists {
            return Ok(create(cluster, vec![self.new_topic()], true).await? > 0);
        }
        if self.is_changed() || self.has_new_claim {
            self.alter(cluster, false).await?;
        }
        Ok(true)
    }

    async fn alter(&self, cluster: &mut ClusterClient, validate_only: bool) -> Result<(), ClientError> {
        let changes = alterations(&self.changes(), &self.reset);
        cluster.alter_configs((self.owner, &self.name), changes, self.claim.as_ref(), validate_only).await
    }

    fn new_topic(&self) -> CreatableTopic {
        let topic = creatable(&self.name, self.partitions, self.replicas, &self.changes());
        topic.with_unknown_tagged_fields(claim_field(self.claim.as_ref()))
    }
}
