//! ACLs and SCRAM users in the metadata log. The order of variants is part of the format.

use serde::{Deserialize, Serialize};
use transport::sasl::{ScramCredential, ScramHash};

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($number:literal $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name {
            $($variant = $number,)*
        }

        impl $name {
            pub const ALL: &[$name] = &[$($name::$variant),*];

            /// The value with this number in the protocol.
            pub fn from_number(number: i8) -> Option<$name> {
                $name::ALL.iter().copied().find(|value| *value as i8 == number)
            }
        }
    };
}

numbered! {
    /// The type of resource to which an ACL applies.
    AclResourceType {
        2 Topic,
        3 Group,
        4 Cluster,
        5 TransactionalId,
        6 DelegationToken,
        7 User,
    }
}

numbered! {
    AclPatternType {
        3 Literal,
        4 Prefixed,
    }
}

numbered! {
    /// An operation that an ACL allows or denies.
    Operation {
        2 All,
        3 Read,
        4 Write,
        5 Create,
        6 Delete,
        7 Alter,
        8 Describe,
        9 ClusterAction,
        10 DescribeConfigs,
        11 AlterConfigs,
        12 IdempotentWrite,
        13 CreateTokens,
        14 DescribeTokens,
        15 TwoPhaseCommit,
    }
}

numbered! {
    AclPermission {
        2 Deny,
        3 Allow,
    }
}

/// The resources to which an ACL applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclPattern {
    pub resource: AclResourceType,
    pub kind: AclPatternType,
    /// A name, `*` for all, or a prefix.
    pub name: String,
}

/// An operation that a principal may perform, or may not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclRule {
    /// `User:name`, or `User:*` for all.
    pub principal: String,
    /// An IP address, a CIDR range, or `*` for all.
    pub host: String,
    pub operation: Operation,
    pub permission: AclPermission,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclBinding {
    pub pattern: AclPattern,
    pub rule: AclRule,
}

/// The credential of a user for one mechanism.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScramUser {
    pub name: String,
    pub hash: ScramHash,
    pub credential: ScramCredential,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScramUserRemoved {
    pub name: String,
    pub hash: ScramHash,
}
