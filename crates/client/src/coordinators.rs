//! Requests about many groups: one for each coordinator, with an outcome for each group.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::groups::{id, subject};
use super::retries::{FAILOVER_TIME, RetryBudget};
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, GroupId};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use transport::messages::apis::name_or_key;
use transport::wire::text;

/// The first version of FindCoordinator with several keys (KIP-699).
const FIND_MANY_SINCE: i16 = 4;
/// Bounds the size of a response.
const GROUPS_PER_REQUEST: usize = 1000;

/// By the name of the group.
pub type GroupOutcomes<T> = BTreeMap<String, Result<T, ClientError>>;
/// The name of a group, and its coordinator.
pub(super) type LocatedGroup = (String, i32);
/// Takes the groups from the response of a coordinator.
type Unpack<R, T> = fn(<R as Request>::Response, i32) -> Vec<(GroupId, Result<T, ClientError>)>;

impl ClusterClient {
    pub(super) async fn coordinator(&mut self, group: &str) -> Result<Destination, ClientError> {
        self.coordinator_id(group).await.map(Destination::Broker)
    }

    pub(super) async fn coordinator_id(&mut self, group: &str) -> Result<i32, ClientError> {
        only(self.coordinators(from_ref(&group.to_owned())).await?)
    }

    async fn coordinators(&mut self, groups: &[String]) -> Result<GroupOutcomes<i32>, ClientError> {
        let forbidden =
            self.forbidden(Destination::Any, (AclOperation::Describe, AclTarget::Group), groups).await?;
        let mut found = GroupOutcomes::new();
        for group in forbidden {
            found.insert(group.clone(), Err(AclTarget::Group.denial(&group)));
        }
        let asked =
            Vec::from_iter(BTreeSet::from_iter(groups.iter().filter(|group| !found.contains_key(*group))));
        let broker = self.broker_for(Destination::Any).await?;
        let takes_many =
            self.newest_version(Destination::Broker(broker), FindCoordinatorRequest::KEY).await?
                >= FIND_MANY_SINCE;
        let pages = Vec::from_iter(asked.chunks(if takes_many { GROUPS_PER_REQUEST } else { 1 }));
        let mut requests = vec![];
        for page in &pages {
            let request = FindCoordinatorRequest::default();
            let keys = page.iter().map(|group| text(*group));
            requests.push((
                broker,
                if takes_many {
                    request.with_coordinator_keys(keys.collect())
                } else {
                    request.with_key(text(page[0]))
                },
            ));
        }
        for (page, response) in pages.into_iter().zip(self.call_each(FIND_MANY_SINCE, &requests).await) {
            let FindCoordinatorResponse { error_code, error_message, node_id, coordinators, .. } = response?;
            if !takes_many {
                found.insert(page[0].clone(), check(page[0], error_code, &error_message).map(|()| node_id.0));
            }
            for it in coordinators {
                found.insert(
                    it.key.to_string(),
                    check(&it.key, it.error_code, &it.error_message).map(|()| it.node_id.0),
                );
            }
        }
        Ok(found)
    }

    /// Finds the coordinators, and repeats the attempt for the groups whose coordinator is moving.
    pub(super) async fn at_coordinators<T>(
        &mut self,
        groups: &[String],
        attempt: impl AsyncFn(&mut ClusterClient, &[LocatedGroup]) -> GroupOutcomes<T>,
    ) -> GroupOutcomes<T> {
        let (mut outcomes, mut open) = (GroupOutcomes::new(), groups.to_vec());
        let mut budget = RetryBudget::new(FAILOVER_TIME);
        while !open.is_empty() {
            let mut found = self.coordinators(&open).await;
            let mut located = vec![];
            for group in &open {
                match found.as_mut().map(|found| found.remove(group)) {
                    Ok(Some(Ok(coordinator))) => located.push((group.clone(), coordinator)),
                    Ok(Some(Err(error))) => _ = outcomes.insert(group.clone(), Err(error)),
                    Ok(None) => {
                        _ = outcomes
                            .entry(group.clone())
                            .or_insert(Err(missing::<FindCoordinatorRequest>(group)))
                    }
                    Err(error) => _ = outcomes.insert(group.clone(), Err(error.clone())),
                }
            }
            outcomes.extend(attempt(self, &located).await);
            open.retain(|group| {
                budget.allows_retry()
                    && matches!(outcomes.get(group), Some(Err(error)) if error.is_transient())
            });
            if !open.is_empty() {
                budget.wait().await;
            }
        }
        outcomes
    }

    /// Sends each coordinator the names of its groups.
    pub(super) async fn ask_coordinators<R: Request, T>(
        &mut self,
        groups: &[LocatedGroup],
        newest: i16,
        request: fn(Vec<GroupId>) -> R,
        unpack: Unpack<R, T>,
    ) -> GroupOutcomes<T> {
        let pages = pages(groups);
        let mut requests = vec![];
        for (coordinator, page) in &pages {
            requests.push((*coordinator, request(page.iter().map(|group| id(group)).collect())));
        }
        let mut outcomes = GroupOutcomes::new();
        for ((coordinator, page), response) in pages.into_iter().zip(self.call_each(newest, &requests).await)
        {
            let error = response.as_ref().err().cloned();
            for (group, outcome) in response.map_or(vec![], |response| unpack(response, coordinator)) {
                outcomes.insert(group.to_string(), outcome);
            }
            for group in page {
                let failure = || Err(error.clone().unwrap_or_else(|| missing::<R>(group)));
                outcomes.entry(group.clone()).or_insert_with(failure);
            }
        }
        outcomes
    }
}

fn pages(groups: &[LocatedGroup]) -> Vec<(i32, Vec<&String>)> {
    let mut by_coordinator = BTreeMap::<i32, Vec<&String>>::new();
    groups
        .iter()
        .for_each(|(group, coordinator)| by_coordinator.entry(*coordinator).or_default().push(group));
    let pages = by_coordinator
        .iter()
        .flat_map(|(id, own)| own.chunks(GROUPS_PER_REQUEST).map(|page| (*id, page.to_vec())));
    pages.collect()
}

pub(super) fn check(group: &str, code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
    ClientError::check(&subject(group), code, message.as_deref())
}

fn missing<R: Request>(group: &str) -> ClientError {
    ClientError::Malformed {
        address: "a broker".into(),
        api: name_or_key(R::KEY),
        why: format!("it lacks group {group}"),
    }
}

/// The outcome of a request about one group.
pub(super) fn only<T>(outcomes: GroupOutcomes<T>) -> Result<T, ClientError> {
    outcomes.into_values().next().unwrap_or_else(|| Err(missing::<FindCoordinatorRequest>("")))
}

/// A cluster without the API, or a coordinator without such a group, gives `None`.
pub(super) fn if_present<T>(outcomes: GroupOutcomes<Option<T>>) -> GroupOutcomes<Option<T>> {
    use common::types::ErrorCode::{GroupIdNotFound, UnsupportedVersion};
    let lenient = |outcome| match outcome {
        Err(
            ClientError::Unsupported { .. }
            | ClientError::Refused { code: GroupIdNotFound | UnsupportedVersion, .. },
        ) => Ok(None),
        outcome => outcome,
    };
    outcomes.into_iter().map(|(group, outcome)| (group, lenient(outcome))).collect()
}
