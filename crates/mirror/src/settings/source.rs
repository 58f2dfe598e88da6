//! Reads the source's settings, and decides which of them and of their principals become the next copy.

use crate::{Mirror, MirrorResult};
use client::{ClientError, ClusterClient, ConfigOwner, MirroredSettings, SourceConfigs};
use common::mirror::{MirrorOptions, TopicSettingRule};
use config::{Overrides, Scope, ShareDefaults, validate};
use host::acls::refusal;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::features::setting_needs;
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::{self, copy_target, has_same_copies, only_principals, with_unknown_principal};
use metadata::queue_records;
use std::collections::{BTreeMap, BTreeSet};

/// The settings of a topic or group at the source.
#[derive(Debug, Default)]
pub(crate) struct ReportedSettings {
    /// Without the principals.
    pub values: Overrides,
    /// The overrides that are not copied.
    pub omitted: Overrides,
    /// The omitted keys that this cluster could store at a higher feature level.
    pub above_level: BTreeSet<String>,
    /// `None` if the source does not tell.
    principals: Option<Overrides>,
    /// The source's defaults that a share group needs as settings here.
    share_defaults: Overrides,
}

impl ReportedSettings {
    pub(crate) async fn read(
        source: &mut ClusterClient,
        image: &MetadataImage,
        owner: ConfigOwner,
        names: impl IntoIterator<Item = &String>,
    ) -> MirrorResult<BTreeMap<String, Result<ReportedSettings, ClientError>>> {
        let names = Vec::from_iter(names.into_iter().cloned());
        let described = source.source_configs(owner, &names).await?.into_iter();
        Ok(described
            .map(|(name, found)| {
                (name, found.map(|it| ReportedSettings::of(owner, it, image).storable_in(image)))
            })
            .collect())
    }

    fn of(
        owner: ConfigOwner,
        SourceConfigs { configs, principals }: SourceConfigs,
        image: &MetadataImage,
    ) -> ReportedSettings {
        let own = configs.iter().filter(|it| it.source.is_own(owner, false));
        let mut omitted =
            BTreeMap::from_iter(own.map(|it| (it.name.clone(), it.value.clone().unwrap_or_default())));
        let mut share_defaults = Overrides::new();
        let values = if owner == ConfigOwner::Topic {
            MirroredSettings::of(configs).copied
        } else {
            let reported =
                Overrides::from_iter(configs.into_iter().filter_map(|it| Some((it.name, it.value?))));
            share_defaults =
                ShareDefaults::described_by(&reported, &omitted).to_keep(&omitted, image.share_defaults());
            let is_copied = |(key, value): &(String, String)| {
                omitted.contains_key(key) && validate(Scope::Group, key, value).is_ok()
            };
            reported.into_iter().filter(is_copied).collect()
        };
        omitted.retain(|key, _| !values.contains_key(key));
        let principals = principals.as_ref().map(only_principals);
        ReportedSettings { values, omitted, principals, above_level: BTreeSet::new(), share_defaults }
    }

    /// A share group keeps its behaviour, whatever the defaults of this cluster.
    pub(super) fn for_share_group(&mut self) {
        self.values.append(&mut self.share_defaults);
    }

    /// One key above the cluster's level would make it refuse all others.
    fn storable_in(mut self, image: &MetadataImage) -> ReportedSettings {
        let too_new = self.values.extract_if(.., |key, _| setting_needs(image, key).is_some());
        for (key, value) in too_new {
            self.above_level.insert(key.clone());
            self.omitted.insert(key, value);
        }
        self
    }

    /// The values with their principals. Whatever the source has failed to report keeps its `last` value.
    pub fn after(&self, last: &Overrides) -> Overrides {
        let mut values = last.clone();
        values
            .retain(|key, _| self.omitted.contains_key(key) || TopicSettingRule::ESSENTIAL.contains(&&**key));
        values.extend(self.values.clone());
        let kept = has_same_copies(&values, last).then(|| only_principals(last));
        values.extend(self.principals.clone().or(kept).unwrap_or_default());
        if principals::is_missing(&values) { with_unknown_principal(&values) } else { values }
    }
}

impl Mirror {
    /// The copy that replaces the `last` one.
    pub(crate) fn next_copy(
        &self,
        options: &MirrorOptions,
        resource: &ConfigResource,
        settings: &ReportedSettings,
        last: &Overrides,
    ) -> Overrides {
        let values = settings.after(last);
        if options.copies_acls || self.may_owner_copy(resource, &values) {
            values
        } else {
            with_unknown_principal(&values)
        }
    }

    /// Without `--acls`, the source is not trusted to hand out permissions here. Its principals then count only for
    /// copies that the mirror's owner could have configured. A group can read any topic.
    fn may_owner_copy(&self, resource: &ConfigResource, values: &Overrides) -> bool {
        let Ok(definition) = self.definition() else { return true };
        let image = self.image();
        let origin = if resource.kind == ResourceKind::Topic { resource.name.as_str() } else { "*" };
        let owners = queue_records::owners(values);
        let letters = owners
            .iter()
            .filter(|it| it.group.is_some())
            .map(|it| (it.queue.as_str(), resource.name.as_str()));
        let copies = letters.chain(copy_target(values).map(|target| (origin, target)));
        copies.flat_map(|(from, to)| [(Operation::Read, from), (Operation::Write, to)]).all(
            |(operation, topic)| {
                let requester = definition.owner.asking(operation);
                refusal(&self.services.broker.config, &image, requester, AclResourceType::Topic, topic)
                    .is_none()
            },
        )
    }

    /// Says why the copies that these values cause do not run as the principal that configured them.
    pub(crate) fn principal_warning(&self, values: &Overrides) -> Option<&'static str> {
        copy_target(values)?;
        if !principals::is_unknown(values) {
            None
        } else if self.services.broker.config.security.authorizer.is_some() {
            Some(COPIES_WAIT)
        } else {
            Some(COPIES_UNCHECKED)
        }
    }
}

const COPIES_WAIT: &str = "its schedule or dead letters have no principal at the target, because the source names none, or the mirror has no --acls and its owner may not make these copies; they wait until an authorized user sets their target topic again in this cluster";
const COPIES_UNCHECKED: &str = "the source names no principal for its schedule or dead letters; set their target topic again in this cluster before you enable an authorizer";

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// From `key=value;key=value`.
    pub fn values(text: &str) -> Overrides {
        text.split(';').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect()
    }

    #[test]
    fn only_a_setting_that_the_source_reports_as_absent_is_removed() {
        let last = values("retention.ms=-1;compression.type=gzip;segment.ms=5");
        let source = ReportedSettings { omitted: values("compression.type=new"), ..Default::default() };
        assert_eq!(source.after(&last), values("retention.ms=-1;compression.type=gzip"));
    }

    #[test]
    fn a_setting_above_the_level_of_the_cluster_is_omitted_alone() {
        let values = values("retention.ms=-1;drave.write.caching=true");
        let source = ReportedSettings { values, ..Default::default() }.storable_in(&MetadataImage::default());
        assert!(source.values.keys().eq(["retention.ms"]));
        assert!(source.above_level.iter().eq(["drave.write.caching"]));
    }

    #[test]
    fn a_source_that_stops_naming_a_principal_keeps_it_only_for_the_same_target() {
        let last = values("drave.schedule.target=a;drave.principal=::1 User:ann");
        let silent = |text| ReportedSettings { values: values(text), ..Default::default() };
        assert_eq!(silent("drave.schedule.target=a").after(&last), last);
        assert!(principals::is_unknown(&silent("drave.schedule.target=b").after(&last)));
        assert!(principals::is_unknown(&silent("drave.schedule.target=a").after(&Overrides::new())));
    }
}
