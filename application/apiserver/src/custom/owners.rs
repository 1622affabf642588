//! Managed fields of custom resources with a conversion webhook. A manager owns paths of the version
//! that it wrote, so a write in another version is compared in that one too.

use crate::address::Address;
use crate::managed_fields;
use crate::server::ApiServer;
use crate::status::Failure;
use serde_json::Value;
use steersman_domain::Object;
use steersman_kubernetes::Gvk;
use steersman_kubernetes::apply::{ApplyError, ManagedFields, Writer};
use steersman_kubernetes::custom::Version;

/// Returns a version of a kind that a webhook converts, unless its definition no longer has it.
fn version_of<'a>(address: &'a Address, api_version: &str) -> Option<&'a Version> {
    address.wire.converted_kind()?.spec.version(api_version.rsplit('/').next()?)
}

fn in_version<'a>(writer: &Writer<'a>, version: &'a Version) -> Writer<'a> {
    Writer { gvk: Gvk { version: &version.name, ..writer.gvk }, custom: Some(version), ..*writer }
}

impl ApiServer {
    /// Returns the objects before and after a write in each other version that has an owner.
    async fn in_other_versions<'a>(
        &self,
        address: &'a Address,
        owners: &ManagedFields,
        objects: [&Object; 2],
    ) -> Result<Vec<(&'a Version, [Value; 2])>, Failure> {
        let Some(kind) = address.wire.converted_kind() else { return Ok(Vec::new()) };
        let names = owners.other_versions(&managed_fields::writer(address, "", self.api().now()));
        let mut found = Vec::new();
        for version in names.iter().filter_map(|name| version_of(address, name)).collect::<Vec<_>>() {
            let mut values =
                objects.map(|object| managed_fields::content(object, address.gvk(), address.representation()));
            self.convert(kind, version, &mut values).await?;
            found.push((version, values));
        }
        Ok(found)
    }

    /// Returns the conflicts of an apply with the owners in other versions.
    pub async fn converted_conflicts(
        &self,
        address: &Address,
        manager: &str,
        owners: &ManagedFields,
        objects: [&Object; 2],
    ) -> Result<Option<ApplyError>, Failure> {
        let converted = self.in_other_versions(address, owners, objects).await?;
        let writer = managed_fields::writer(address, manager, self.api().now());
        let mut converted = converted.into_iter();
        Ok(converted
            .find_map(|(version, [old, new])| owners.check_converted(&in_version(&writer, version), &old, &new).err()))
    }

    /// Takes the fields that a write changes from their owners in other versions.
    pub(crate) async fn release_converted(
        &self,
        address: &Address,
        old: &Object,
        new: &mut Object,
    ) -> Result<(), Failure> {
        let Some(mut owners) = managed_fields::read(new).filter(|_| new != old) else { return Ok(()) };
        let writer = managed_fields::writer(address, "", self.api().now());
        for (version, [before, after]) in self.in_other_versions(address, &owners, [old, new]).await? {
            owners.release_converted(&in_version(&writer, version), &before, &after);
            managed_fields::write(new, &owners);
        }
        Ok(())
    }

    /// Translates the last apply of a manager to the version of its next one, which removes what it omits.
    pub async fn translate_last_apply(
        &self,
        address: &Address,
        manager: &str,
        [live, config]: [&Value; 2],
        owners: &mut ManagedFields,
    ) -> Result<(), Failure> {
        let writer = managed_fields::writer(address, manager, self.api().now());
        let earlier = owners.earlier_version(&writer).and_then(|name| version_of(address, name));
        let (Some(earlier), Some((kind, version))) = (earlier, address.wire.custom()) else { return Ok(()) };
        let mut pruned = [live.clone()];
        self.convert(kind, earlier, &mut pruned).await?;
        owners.prune_earlier(&writer, config, &in_version(&writer, earlier), &mut pruned[0]);
        self.convert(kind, version, &mut pruned).await?;
        owners.move_earlier(&writer, live, &pruned[0]);
        Ok(())
    }
}
