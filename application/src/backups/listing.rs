//! The backups that exist, as `GET /apis/steersman.io/v1/backups` returns them.

use serde::Serialize;
use std::collections::BTreeMap;
use steersman_domain::Time;
use steersman_domain::backups::{RepositoryBackup, split_name};

/// The backups in a folder or a repository.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreListing {
    /// The folder's path, or the repository's address.
    pub location: String,
    /// The server whose disk has the folder. `None` for a repository.
    pub server: Option<String>,
    /// The backups, oldest first.
    pub backups: Vec<RepositoryBackup>,
    /// The reason why the backups could not be listed.
    pub error: Option<String>,
}

impl StoreListing {
    /// Records the result of listing a store.
    pub fn new(location: String, server: Option<String>, result: Result<Vec<RepositoryBackup>, String>) -> Self {
        StoreListing { location, server, error: result.as_ref().err().cloned(), backups: result.unwrap_or_default() }
    }
}

/// The newest copy of a volume that can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LastCopy {
    /// When the files were copied. This is before the backup's own time if it reused an earlier copy.
    pub time: Time,
    /// The backup that contains the copy.
    pub backup: String,
}

/// All backups that a server can reach.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The server's folder and the cluster's repository, if they exist.
    pub stores: Vec<StoreListing>,
    /// The last copies, by volume name.
    pub last_copies: BTreeMap<String, LastCopy>,
}

impl Listing {
    /// Combines the stores of a `cluster`. A folder does not record which claim a volume belonged to, so that comes from
    /// `claims`, which maps each existing volume to `NAMESPACE/NAME`.
    pub fn new(mut stores: Vec<StoreListing>, cluster: &str, claims: &BTreeMap<String, String>) -> Self {
        let mut last_copies = BTreeMap::<String, LastCopy>::new();
        for backup in stores.iter_mut().flat_map(|store| &mut store.backups) {
            // Several clusters can share a repository.
            let is_usable = !backup.is_damaged && (backup.cluster.is_empty() || backup.cluster == cluster);
            for copy in &mut backup.copies {
                if copy.claim.is_empty() {
                    copy.claim = claims.get(&copy.volume).cloned().unwrap_or_default();
                }
                let time = split_name(&copy.backup).map_or(backup.time, |(_, time)| time);
                if is_usable && last_copies.get(&copy.volume).is_none_or(|last| last.time <= time) {
                    last_copies.insert(copy.volume.clone(), LastCopy { time, backup: backup.name.clone() });
                }
            }
        }
        Listing { stores, last_copies }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::backups::VolumeCopy;

    fn backup(second: i64, cluster: &str, copied_at: Option<i64>) -> RepositoryBackup {
        let named = |second| RepositoryBackup::new("full", Time::from_secs(second), cluster);
        let mut backup = named(second);
        backup.copies.extend(copied_at.map(|second| VolumeCopy::new("data", &named(second).name)));
        backup
    }

    #[test]
    fn the_last_copy_is_the_newest_one_that_can_be_restored() {
        let mut damaged = backup(4, "ours", Some(4));
        damaged.is_damaged = true;
        let reusing = backup(3, "ours", Some(2));
        let expected = LastCopy { time: Time::from_secs(2), backup: reusing.name.clone() };
        let stores = vec![
            StoreListing::new("s3".into(), None, Ok(vec![reusing, damaged, backup(5, "theirs", Some(5))])),
            StoreListing::new(
                "/backups".into(),
                Some("a".into()),
                Ok(vec![backup(1, "", Some(1)), backup(6, "", None)]),
            ),
        ];
        let listing = Listing::new(stores, "ours", &BTreeMap::from([("data".into(), "shop/data".into())]));
        assert_eq!(listing.last_copies, BTreeMap::from([("data".to_owned(), expected)]));
        assert_eq!(listing.stores[1].backups[0].copies[0].claim, "shop/data");
    }
}
