//! The decision of a node without a metadata log, as a function of the controllers' answers. [`super`] lists the cases.

use super::{Bootstrap, BootstrapError, reason};
use crate::controller_endpoints::ControllerEndpoint;
use crate::lost_voters;
use crate::member_address::MemberAddress;
use crate::membership::LocalMember;
use crate::message::NodeDescription;
use config::HostPort;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Form a cluster with these voters: member and address.
    Form(BTreeMap<u64, String>),
    /// Ask the leader at this address to add this node as an observer.
    Join(String),
    /// Ask all controllers again. The reason is for the log.
    Wait(String),
}

/// A controller that answered, and the address at which it is configured.
type Controller<'a> = (&'a HostPort, &'a NodeDescription);

impl Bootstrap {
    /// `answers` are in the order of `endpoints`, with `None` for a timeout. This node itself may be among them.
    pub(super) fn decide(
        &self,
        endpoints: &[ControllerEndpoint],
        answers: &[Option<NodeDescription>],
    ) -> Result<Step, BootstrapError> {
        self.check_answers(endpoints, answers)?;
        let has_log = |answer: &&NodeDescription| answer.has_log && answer.member != self.me.member;
        let in_cluster = || answers.iter().flatten().filter(has_log);
        let knows_leader = in_cluster().find(|answer| answer.leader.is_some());
        Ok(match knows_leader.or_else(|| in_cluster().next()) {
            Some(informant) => self.join_or_wait(informant, endpoints, answers),
            None => self.form_or_wait(endpoints, answers),
        })
    }

    /// Fails if an answer contradicts the configuration.
    fn check_answers(
        &self,
        endpoints: &[ControllerEndpoint],
        answers: &[Option<NodeDescription>],
    ) -> Result<(), BootstrapError> {
        for (endpoint, answer) in endpoints.iter().zip(answers) {
            let Some(answer) = answer else { continue };
            let at = endpoint.at.clone();
            let node = answer.node;
            if let Some(expected) = endpoint.node.filter(|expected| *expected != node) {
                return Err(BootstrapError::OtherNode { expected, found: node, at });
            }
            if let Some(error) = self.other_cluster(endpoint, answer) {
                return Err(error);
            }
            if !answer.is_controller {
                return Err(BootstrapError::NotAController { node, at });
            }
        }
        Ok(())
    }

    pub(super) fn other_cluster(
        &self,
        endpoint: &ControllerEndpoint,
        answer: &NodeDescription,
    ) -> Option<BootstrapError> {
        let ours = self.cluster_id.clone()?;
        let theirs = answer.cluster_id.clone()?;
        let node = answer.node;
        let at = endpoint.at.clone();
        (ours != theirs).then_some(BootstrapError::OtherCluster { node, at, theirs, ours })
    }

    /// There is a cluster: `informant` has its metadata log.
    fn join_or_wait(
        &self,
        informant: &NodeDescription,
        endpoints: &[ControllerEndpoint],
        answers: &[Option<NodeDescription>],
    ) -> Step {
        if let Some((at, _)) = self.other_with_own_id(&controllers(endpoints, answers)) {
            return Step::Wait(reason::same_id(self.me.address.node, at));
        }
        let voters = informant.voters.iter().map(|(member, at)| (*member, at.as_str()));
        if let Some(reason) =
            lost_voters::lost_majority(voters, &answers.iter().flatten().collect::<Vec<_>>())
        {
            return Step::Wait(reason);
        }
        match informant.voters.iter().find(|(member, _)| Some(*member) == informant.leader) {
            Some((_, leader)) if self.is_among(&informant.voters) => {
                Step::Wait(reason::not_contacted(leader))
            }
            Some((_, leader)) => Step::Join(leader.clone()),
            None => Step::Wait("the controller quorum has no leader".into()),
        }
    }

    /// Whether this node is a voter, at its present address.
    fn is_among(&self, voters: &[(u64, String)]) -> bool {
        let LocalMember { member, address, .. } = &self.me;
        let known = voters.iter().find(|(voter, _)| voter == member);
        let known = known.and_then(|(_, at)| MemberAddress::parse(at));
        known.is_some_and(|known| known.shares_listener(address))
    }

    /// Another controller with this node's id. A node that is only a broker may share its id with a controller.
    fn other_with_own_id<'a>(&self, controllers: &[Controller<'a>]) -> Option<Controller<'a>> {
        let LocalMember { member, address, .. } = &self.me;
        let is_same = |(_, answer): &&Controller<'_>| answer.node == address.node && answer.member != *member;
        controllers.iter().find(is_same).filter(|_| address.is_controller).copied()
    }

    /// There is no cluster.
    fn form_or_wait(&self, endpoints: &[ControllerEndpoint], answers: &[Option<NodeDescription>]) -> Step {
        let controllers = controllers(endpoints, answers);
        match self.obstacle(endpoints, answers, &controllers) {
            Some(reason) => Step::Wait(reason),
            None => self.form_if_first(&controllers),
        }
    }

    /// The reason why no controller can form a cluster yet.
    fn obstacle(
        &self,
        endpoints: &[ControllerEndpoint],
        answers: &[Option<NodeDescription>],
        controllers: &[Controller<'_>],
    ) -> Option<String> {
        // A node that was never started may be missing among the addresses of the name, and would form its own cluster.
        if let Some(name) = name_of_several(controllers) {
            return Some(reason::name_of_several(name));
        }
        let silent = endpoints.iter().zip(answers).filter(|(_, answer)| answer.is_none());
        let silent: Vec<String> = silent.map(|(endpoint, _)| endpoint.to_string()).collect();
        if !silent.is_empty() {
            return Some(reason::no_answer(&silent.join(", ")));
        }
        if let Some(name) = self.name_of_only_me(endpoints, controllers) {
            return Some(reason::name_of_only_me(name));
        }
        let me = (self.me.address.node, self.me.member);
        let all = || controllers.iter().map(|(_, answer)| (answer.node, answer.member)).chain([me]);
        let has_twin = |(_, answer): &&Controller<'_>| {
            all().any(|(node, member)| node == answer.node && member != answer.member)
        };
        let twin = controllers.iter().rev().find(has_twin);
        twin.map(|(at, answer)| reason::same_id(answer.node, at))
    }

    /// The shared name of the endpoints, if only this node answered at them. Each node may see only itself by that
    /// name.
    fn name_of_only_me<'a>(
        &self,
        endpoints: &'a [ControllerEndpoint],
        controllers: &[Controller<'_>],
    ) -> Option<&'a HostPort> {
        let is_only_me = controllers.iter().all(|(_, answer)| answer.member == self.me.member);
        endpoints.iter().filter(|_| is_only_me).find_map(|endpoint| endpoint.shared.as_ref())
    }

    /// The controller with the lowest node id forms the cluster. All of them have answered.
    fn form_if_first(&self, controllers: &[Controller<'_>]) -> Step {
        let is_me = |answer: &NodeDescription| answer.member == self.me.member;
        let is_voter = controllers.is_empty() || controllers.iter().any(|(_, answer)| is_me(answer));
        let first = controllers.iter().min_by_key(|(_, answer)| answer.node);
        if let Some((at, first)) = first.filter(|(_, answer)| !is_voter || !is_me(answer)) {
            return Step::Wait(format!("node {} at {at} must form the cluster", first.node));
        }
        if !self.me.address.is_controller {
            return Step::Wait("the first controller must form the cluster".into());
        }
        let mut voters: BTreeMap<u64, String> =
            controllers.iter().map(|(at, answer)| (answer.member, address(at, answer))).collect();
        if voters.len() < controllers.len() {
            return Step::Wait("several controller addresses point to the same node".into());
        }
        voters.insert(self.me.member, self.me.address.to_string());
        Step::Form(voters)
    }
}

/// The controllers that answered. A node with several addresses under one name is one controller, with that name.
fn controllers<'a>(
    endpoints: &'a [ControllerEndpoint],
    answers: &'a [Option<NodeDescription>],
) -> Vec<Controller<'a>> {
    let mut found: Vec<Controller<'a>> = vec![];
    for (endpoint, answer) in endpoints.iter().zip(answers) {
        let Some(answer) = answer else { continue };
        let at = endpoint.shared.as_ref().unwrap_or(&endpoint.at);
        let is_same = |(known, other): &Controller<'_>| *known == at && other.member == answer.member;
        if endpoint.shared.is_none() || !found.iter().any(is_same) {
            found.push((at, answer));
        }
    }
    found
}

fn name_of_several<'a>(controllers: &[Controller<'a>]) -> Option<&'a HostPort> {
    let is_other = |(at, answer): &Controller<'_>, (name, other): &Controller<'_>| {
        at == name && answer.member != other.member
    };
    let shared = controllers.iter().find(|a| controllers.iter().any(|b| is_other(a, b)));
    shared.map(|(name, _)| *name)
}

fn address(at: &HostPort, answer: &NodeDescription) -> String {
    let NodeDescription { node, directory, is_controller, .. } = *answer;
    MemberAddress { node, at: at.clone(), directory, is_controller, listeners: vec![] }.to_string()
}
