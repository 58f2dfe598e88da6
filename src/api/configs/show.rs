//! DescribeConfigs and ListConfigResources.

use super::{Refused, authorize, defaults, loggers, resource, type_code};
use crate::api::authorizer::Resource;
use crate::api::context::{Context, Node, ServingNode};
use crate::api::reply::message;
use crate::api::request_merge::first_of_each;
use crate::api::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use config::{BrokerConfig, ConfigEntry, ConfigSynonym, Overrides};
use host::configs::{effective, overrides};
use host::private_call::to_json;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::*;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest, ListConfigResourcesResponse,
    list_config_resources_response,
};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::topic_name_error;
use metadata::image::{ConfigResource, ResourceKind, TopicImage};
use metadata::principals::only_principals;
use std::cell::LazyCell;
use std::collections::{BTreeMap, HashSet};
use transport::wire::tagged;

/// First version of ListConfigResources with all resource types; version 0 lists client metrics only.
const ALL_TYPES_SINCE: i16 = 1;
const LISTED_TYPES: [i8; 5] =
    [super::TOPIC, super::BROKER, super::BROKER_LOGGER, super::CLIENT_METRICS, super::GROUP];

/// The most groups and client metrics without overrides in one response. A small request could name any number of them,
/// and each adds a full list of defaults.
const MAX_DEFAULTS: usize = 1_000;
const TOO_MANY_DEFAULTS: &str = "too many resources without overrides";
/// The most repeated resources, with other keys, in one response.
const MAX_REPEATED: usize = 1_000;
const TOO_MANY_REPEATED: &str = "too many repeated resources";

impl Api<Node> for DescribeConfigsRequest {
    async fn handle(mut self, cx: Context<Node>) -> Handled<DescribeConfigsResponse> {
        let image = cx.node.metadata.image();
        let resources = first_of_each(std::mem::take(&mut self.resources), |resource| {
            (resource.resource_type, resource.resource_name.clone(), resource.configuration_keys.clone())
        });
        let broker = effective(&cx.node.config, &image);
        let mut defaults = 0;
        let mut repeated = 0;
        let mut seen = HashSet::new();
        let mut alike = AlikeTopics::new();
        let results = resources.iter().map(|requested| {
            defaults += usize::from(has_only_defaults(&image, requested));
            repeated += usize::from(!seen.insert((requested.resource_type, &requested.resource_name)));
            let refuse = |why: &str| refused(requested, (ErrorCode::InvalidRequest, why.into()));
            if defaults > MAX_DEFAULTS {
                refuse(TOO_MANY_DEFAULTS)
            } else if repeated > MAX_REPEATED {
                refuse(TOO_MANY_REPEATED)
            } else {
                match configs(&cx, (&image, &broker), (&self, requested), &mut alike) {
                    Ok(configs) => {
                        with_principals(&image, requested, result_for(requested).with_configs(configs))
                    }
                    Err(refusal) => refused(requested, refusal),
                }
            }
        });
        Ok(ApiReply::Now(DescribeConfigsResponse::default().with_results(results.collect())))
    }
}

/// The descriptions of topics, by all that they depend on: the keys, the topic's own values, and its replicas.
type AlikeTopics<'a> = BTreeMap<(&'a [StrBytes], Overrides, usize), Vec<DescribeConfigsResourceResult>>;

fn configs<'a>(
    cx: &Context<Node>,
    (image, broker): (&MetadataImage, &BrokerConfig),
    (request, requested): (&DescribeConfigsRequest, &'a DescribeConfigsResource),
    alike: &mut AlikeTopics<'a>,
) -> Result<Vec<DescribeConfigsResourceResult>, Refused> {
    let keys = requested.configuration_keys.as_deref().unwrap_or_default();
    let wanted = LazyCell::new(|| HashSet::<&str>::from_iter(keys.iter().map(|key| &**key)));
    let is_wanted = |name: &str| keys.is_empty() || wanted.contains(name);
    if requested.resource_type == super::BROKER_LOGGER {
        let mut all =
            loggers::describe(loggers::permitted(cx, Operation::DescribeConfigs, &requested.resource_name)?);
        all.retain(|it| is_wanted(&it.name));
        all.shrink_to_fit();
        return Ok(all);
    }
    let resource = resource(requested.resource_type, &requested.resource_name)?;
    authorize(cx, Operation::DescribeConfigs, &resource)?;
    let own = overrides(image, &resource);
    let omits_inherited = request.unknown_tagged_fields.contains_key(&tagged::OWN_VALUES);
    let is_wanted = |name: &str| is_wanted(name) && (!omits_inherited || own.contains_key(name));
    let described = |entries: Vec<ConfigEntry>| {
        let mut configs = Vec::from_iter(
            entries.into_iter().filter(|it| is_wanted(&it.name)).map(|it| config(request, it)),
        );
        // A request can ask for one key of thousands of resources.
        configs.shrink_to_fit();
        configs
    };
    if resource.kind != ResourceKind::Topic {
        return entries(cx, (image, broker), &resource, &is_wanted).map(described);
    }
    let replicas = existing_topic(image, &resource.name)?.replication_factor();
    let known = alike.entry((keys, own.clone(), replicas)).or_insert_with(|| {
        let mut entries = broker.describe_topic_keys(&own, &is_wanted);
        defaults::of_topic(&mut entries, replicas);
        described(entries)
    });
    Ok(known.clone())
}

/// A mirror asks for the stored principals. They take the same permission as the settings that they belong to.
fn with_principals(
    image: &MetadataImage,
    requested: &DescribeConfigsResource,
    result: DescribeConfigsResult,
) -> DescribeConfigsResult {
    if !requested.unknown_tagged_fields.contains_key(&tagged::PRINCIPALS) {
        return result;
    }
    let Ok(resource) = resource(requested.resource_type, &requested.resource_name) else { return result };
    result
        .with_unknown_tagged_field(tagged::PRINCIPALS, to_json(only_principals(&overrides(image, &resource))))
}

fn config(request: &DescribeConfigsRequest, entry: ConfigEntry) -> DescribeConfigsResourceResult {
    let text = StrBytes::from_string;
    let documentation = || StrBytes::from_static_str(entry.documentation);
    let synonyms =
        if request.include_synonyms { entry.synonyms.into_iter().map(synonym).collect() } else { vec![] };
    DescribeConfigsResourceResult::default()
        .with_name(text(entry.name))
        .with_value(entry.value.map(text))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(entry.sensitive)
        .with_synonyms(synonyms)
        .with_config_type(entry.kind.map_or(0, |kind| kind as i8))
        .with_documentation(request.include_documentation.then(documentation))
}

fn result_for(requested: &DescribeConfigsResource) -> DescribeConfigsResult {
    DescribeConfigsResult::default()
        .with_resource_type(requested.resource_type)
        .with_resource_name(requested.resource_name.clone())
}

fn refused(requested: &DescribeConfigsResource, (code, text): Refused) -> DescribeConfigsResult {
    result_for(requested).with_error_code(code.code()).with_error_message(message(text))
}

/// Whether the resource is a group or client metrics without overrides. Such a resource need not exist.
fn has_only_defaults(image: &MetadataImage, requested: &DescribeConfigsResource) -> bool {
    let is_virtual = [super::GROUP, super::CLIENT_METRICS].contains(&requested.resource_type);
    let has_overrides = |resource: ConfigResource| image.configs.of(&resource).is_some();
    is_virtual && !resource(requested.resource_type, &requested.resource_name).is_ok_and(has_overrides)
}

fn synonym(synonym: ConfigSynonym) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym::default()
        .with_name(StrBytes::from_string(synonym.name))
        .with_value(synonym.value.map(StrBytes::from_string))
        .with_source(synonym.source as i8)
}

/// The configuration of a resource other than a topic. It may have further keys than the wanted ones.
fn entries(
    cx: &Context<Node>,
    (image, broker): (&MetadataImage, &BrokerConfig),
    resource: &ConfigResource,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<ConfigEntry>, Refused> {
    let set = overrides(image, resource);
    match resource.kind {
        ResourceKind::Broker if resource.name.is_empty() => Ok(broker.describe_cluster_default()),
        ResourceKind::Broker if resource.name == cx.node.config.node_id.to_string() => {
            let mut entries = broker.describe();
            defaults::of_broker(&mut entries, cx.node.controller(), image);
            Ok(entries)
        }
        ResourceKind::Broker => Err((
            ErrorCode::InvalidRequest,
            format!(
                "this is broker {}; send the request to broker {}",
                cx.node.config.node_id, resource.name
            ),
        )),
        ResourceKind::Group | ResourceKind::ClientMetrics if resource.name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "the resource name is empty".into()))
        }
        ResourceKind::Group => {
            let mut entries = broker.describe_group(&set, is_wanted);
            defaults::of_group(&mut entries, &set, image);
            Ok(entries)
        }
        _ => Ok(broker.describe_client_metrics(&set)),
    }
}

fn existing_topic<'a>(image: &'a MetadataImage, name: &str) -> Result<&'a TopicImage, Refused> {
    if topic_name_error(name).is_some() {
        return Err((ErrorCode::InvalidTopicException, format!("invalid topic name {name:?}")));
    }
    match image.topics.by_name(name) {
        Some(topic) => Ok(topic),
        None => Err((ErrorCode::UnknownTopicOrPartition, format!("unknown topic {name}"))),
    }
}

impl Api for ListConfigResourcesRequest {
    async fn handle(self, cx: Context) -> Handled<ListConfigResourcesResponse> {
        cx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
        let image = cx.image();
        let requested: Vec<i8> = match cx.version() >= ALL_TYPES_SINCE {
            true if self.resource_types.is_empty() => LISTED_TYPES.to_vec(),
            true => first_of_each(self.resource_types, |kind| *kind),
            false => vec![super::CLIENT_METRICS],
        };
        if requested.iter().any(|kind| !LISTED_TYPES.contains(kind)) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let names = |kind| names(&image, kind).into_iter().map(move |name| (kind, name));
        let resource = |(kind, name): (i8, String)| {
            let resource = list_config_resources_response::ConfigResource::default();
            let resource = resource.with_resource_name(StrBytes::from_string(name));
            if cx.version() >= ALL_TYPES_SINCE { resource.with_resource_type(kind) } else { resource }
        };
        let resources = requested.into_iter().flat_map(names).map(resource).collect();
        Ok(ApiReply::Now(ListConfigResourcesResponse::default().with_config_resources(resources)))
    }

    fn refuse(code: ErrorCode) -> ListConfigResourcesResponse {
        ListConfigResourcesResponse::default().with_error_code(code.code())
    }
}

/// The names of all resources of a type. Groups and client metrics are listed if they have overrides.
fn names(image: &MetadataImage, kind: i8) -> Vec<String> {
    match kind {
        super::TOPIC => image.topics.iter().map(|topic| topic.name.clone()).collect(),
        super::BROKER | super::BROKER_LOGGER => {
            image.brokers.iter().map(|broker| broker.id.to_string()).collect()
        }
        _ => {
            let configured = image.configs.iter().map(|(resource, _)| resource);
            let is_of_kind = |resource: &&ConfigResource| type_code(resource.kind) == kind;
            configured.filter(is_of_kind).map(|resource| resource.name.clone()).collect()
        }
    }
}
