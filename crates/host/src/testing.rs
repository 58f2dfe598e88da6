//! Metadata from lines of text.

use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Change, ConfigSet,
    Operation,
};
use metadata::image::ConfigResource;

pub fn with_authorizer() -> BrokerConfig {
    let mut config = BrokerConfig::default();
    config.security.authorizer = Some(Default::default());
    config
}

/// From `Read topic jobs`.
pub fn request(text: &str) -> (Operation, AclResourceType, &str) {
    let [operation, kind, name] = Vec::from_iter(text.split(' '))[..] else { panic!("{text}") };
    let operation = Operation::ALL.iter().find(|it| format!("{it:?}") == operation).unwrap();
    (*operation, if kind == "topic" { AclResourceType::Topic } else { AclResourceType::Group }, name)
}

/// From values such as `topic jobs key=value`, and ACLs of `User:ann` such as `Allow Read topic jobs`.
pub fn image_with(values: &[&str], acls: &[&str]) -> MetadataImage {
    let value = |line: &&str| {
        let (subject, value) = line.split_once('=').unwrap();
        let [kind, name, key] = Vec::from_iter(subject.split(' '))[..] else { panic!("{line}") };
        let resource =
            if kind == "topic" { ConfigResource::topic(name) } else { ConfigResource::group(name) };
        Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })
    };
    let acl = |line: &&str| {
        let (permission, rest) = line.split_once(' ').unwrap();
        let (operation, resource, name) = request(rest);
        let permission = if permission == "Allow" { AclPermission::Allow } else { AclPermission::Deny };
        Change::AclAdded(AclBinding {
            pattern: AclPattern { resource, kind: AclPatternType::Literal, name: name.into() },
            rule: AclRule { principal: "User:ann".into(), host: "*".into(), operation, permission },
        })
    };
    let mut image = MetadataImage::default();
    image.apply_all(&Vec::from_iter(values.iter().map(value).chain(acls.iter().map(acl)))).unwrap();
    image
}
