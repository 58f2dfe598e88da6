//! Access rules that do not have the effect that an administrator would expect.

use crate::api::{BrokerContext, ControllerContext};
use crate::http::admits_anonymous;
use common::problems::{Problem, ProblemEvidence, shell_word};
use common::types::BrokerId;
use config::{BACKUP_KEY, SecretMistake};
use host::acls::describe;
use metadata::change::AclBinding;
use metadata::image::ConfigResource;
use peer::PeerPrincipal;

/// The number of ACLs that a problem names.
const NAMED: usize = 5;

pub(super) fn unenforced_acls(node: &BrokerContext) -> Vec<Problem> {
    let is_open =
        node.config.security.authorizer.is_none() && node.metadata.image().acls.iter().next().is_some();
    Vec::from_iter(is_open.then(|| {
        Problem::new(
            format!("node {} has no authorizer, so it does not enforce the stored ACLs", node.config.node_id),
            "every client of this node has all permissions",
            "set authorizer.class.name and super.users, and restart the node",
        )
        .warning()
    }))
}

/// Any user of a controller listener can claim a node id, so only a fenced broker earns the advice of a grant.
pub(super) fn refused_nodes(node: &ControllerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let problem = |(id, PeerPrincipal { principal, host }): (BrokerId, PeerPrincipal)| {
        let summary = format!("node {id} lacks the ClusterAction permission: it is {principal} from {host}");
        let is_controller = node.controllers().0.contains_key(&id);
        let problem = match image.brokers.get(id) {
            Some(broker) if broker.fenced => Problem::new(
                summary,
                format!("the controller refuses node {id}, which serves no partitions"),
                format!(
                    "if that is the node's principal and you trust the node, run `drave acl add {} --operation \
                     cluster-action --on-cluster`, or delete the ACL that denies it; otherwise stop the node, and \
                     replace or remove it",
                    shell_word(&principal)
                ),
            )
            .observing(ProblemEvidence::Refused { node: id.0 }),
            Some(_) => {
                Problem::new(summary, "the node cannot replicate", "check the ACLs of the cluster").warning()
            }
            None if is_controller => Problem::new(
                summary,
                "the controller receives metadata only while it is a voter",
                "check the ACLs of the cluster",
            )
            .warning(),
            None => Problem::new(
                summary,
                "the node cannot join the cluster",
                "find out who runs the node; the manual's page on nodes shows how to add a broker",
            )
            .warning(),
        };
        problem.key(id.to_string())
    };
    node.quorum.node_access().refused_nodes().into_iter().map(problem).collect()
}

/// Never quotes the value, which is the secret in use.
pub(super) fn mistaken_secrets(node: &ControllerContext) -> Vec<Problem> {
    let problem = |(name, mistake): (&str, SecretMistake)| {
        let (looks, remedy) = match mistake {
            SecretMistake::Reference => (
                "an unresolved reference",
                "write ${provider:…}, and declare the provider in config.providers",
            ),
            SecretMistake::Path => {
                ("the path of a file", "write ${dir:DIRECTORY:FILE}, and declare dir in config.providers")
            }
        };
        let (consequence, afterwards) = if name == BACKUP_KEY {
            (
                "backups encrypt credentials with that guessable text, and the intended key cannot restore them",
                "; take a new backup, and keep the present text for restoring earlier ones",
            )
        } else {
            ("that text itself is used as the secret", "")
        };
        let summary = format!("{name} on node {} looks like {looks}", node.config.node_id);
        Problem::new(summary, consequence, format!("{remedy}; restart the node{afterwards}"))
            .key(name)
            .warning()
    };
    let image = node.metadata.image();
    let resources = [ConfigResource::all_brokers(), ConfigResource::broker(node.config.node_id)];
    let dynamic = resources.iter().filter_map(|resource| image.configs.of(resource));
    let dynamic = Vec::from_iter(dynamic.flat_map(|values| node.config.unresolved_secrets(values)));
    let dynamic = dynamic.iter().map(|name| (name.as_str(), SecretMistake::Reference));
    node.config.secret_mistakes().chain(dynamic).map(problem).collect()
}

pub(super) fn inactive_acls(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    Vec::from_iter(list(node, image.acls.inactive()).map(|acls| {
        Problem::new(
            format!("ACLs are inactive: {acls}"),
            "they allow nothing, because such hosts matched no client when they were stored",
            "add them again with drave acl add to grant this access, or delete them",
        )
        .warning()
    }))
}

pub(super) fn unmatchable_acls(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    Vec::from_iter(list(node, image.acls.unmatchable(node.config.security.has_groups())).map(|acls| {
        Problem::new(
            format!("ACLs can match no client: {acls}"),
            "they neither allow nor deny these operations",
            "replace them: a principal is User:name, User:* or Group:name, and a host is an IP address, a CIDR range \
             or *; groups need OAUTHBEARER and drave.oauthbearer.groups.claim",
        )
        .warning()
    }))
}

/// Problems and DescribeAcls require the same permission, so the names need not be hidden.
fn list(node: &BrokerContext, mut acls: impl Iterator<Item = AclBinding>) -> Option<String> {
    node.config.security.authorizer.as_ref()?;
    let mut names = Vec::from_iter(acls.by_ref().take(NAMED).map(|acl| describe(&acl)));
    let others = acls.count();
    names.extend((others > 0).then(|| format!("and {others} more")));
    (!names.is_empty()).then(|| names.join(", "))
}

pub(super) fn anonymous_registry(node: &BrokerContext) -> Vec<Problem> {
    let authorizer = node.config.security.authorizer.as_ref();
    let is_open = node.services.schemas.is_enabled()
        && admits_anonymous(&node.config)
        && authorizer.is_some_and(|it| it.super_users.contains("User:ANONYMOUS"));
    Vec::from_iter(is_open.then(|| {
        Problem::new(
            "the schema registry admits User:ANONYMOUS, which is a super user",
            "requests without credentials can change and delete all schemas",
            "remove User:ANONYMOUS from super.users, or require a login on a listener for clients",
        )
        .warning()
    }))
}

pub(super) fn missing_tickets(node: &ControllerContext) -> Vec<Problem> {
    Vec::from_iter(node.security().kerberos_failure().map(|failure| {
        Problem::new(
            format!("node {} {failure}", node.config.node_id),
            "without a valid ticket, it cannot open connections to other nodes",
            "check the KDC, the node's keytab and its clock",
        )
    }))
}

pub(super) fn rejected_trust_store(node: &ControllerContext) -> Vec<Problem> {
    Vec::from_iter(node.security().has_rejected_trust_store().then(|| {
        Problem::new(
            format!("node {} cannot apply a changed trust store", node.config.node_id),
            "it keeps trusting the previous certificates",
            "see the node's log for the cause, and correct the file; keep the old CA while nodes use it",
        )
        .warning()
    }))
}

pub(super) fn rejected_key_store(node: &ControllerContext) -> Vec<Problem> {
    Vec::from_iter(node.security().has_rejected_key_store().then(|| {
        Problem::new(
            format!("node {} has not applied a changed key store", node.config.node_id),
            "it keeps using the previous certificate",
            "see the node's log for the cause; correct the file, or accept a new subject or CA: set \
             listener.name.LISTENER.ssl.keystore.location on the node again, or restart the node",
        )
        .warning()
    }))
}
