//! The official images of databases, and the directories with their data.
//!
//! Many Compose files give a database no volume, since Docker keeps the `VOLUME` of its image during an update. This list
//! stands in for the image when the image's volumes are not known.

use crate::model::Service;
use steersman_domain::ImageReference;

pub(super) struct Database {
    /// The repositories, without `library/`.
    images: &'static [&'static str],
    /// The names of the server's program.
    programs: &'static [&'static str],
    /// The directory that a file mounts to keep the data.
    pub(super) data: &'static str,
    /// The directory that has all volumes of the image, in any version.
    pub(super) volume: &'static str,
}

static DATABASES: [Database; 4] = [
    // Since version 18, the data is in `18/docker` instead of `data`. A tag such as `latest` does not tell which.
    Database {
        images: &["postgres", "postgis/postgis", "pgvector/pgvector"],
        programs: &["postgres"],
        data: "/var/lib/postgresql/data",
        volume: "/var/lib/postgresql",
    },
    Database {
        images: &["mysql", "mariadb"],
        programs: &["mysqld", "mariadbd"],
        data: "/var/lib/mysql",
        volume: "/var/lib/mysql",
    },
    // The image also declares `/data/configdb`.
    Database { images: &["mongo"], programs: &["mongod"], data: "/data/db", volume: "/data" },
    Database { images: &["redis"], programs: &["redis-server"], data: "/data", volume: "/data" },
];

/// Returns the database whose server a service runs. Other services use the same images for their clients.
pub(super) fn served_by(service: &Service) -> Option<&'static Database> {
    if service.build.is_some() || service.entrypoint.is_some() {
        return None;
    }
    let image: ImageReference = service.image.as_deref()?.parse().ok()?;
    let repository = image.repository();
    // Mirrors have paths such as `docker/library/postgres`.
    let name = repository.rsplit_once("library/").map_or(repository, |(_, name)| name);
    let database = DATABASES.iter().find(|database| database.images.contains(&name))?;
    let is_server = match service.command.as_deref().unwrap_or_default().first() {
        // The entrypoints of these images pass options to the server.
        Some(word) => word.starts_with('-') || database.programs.contains(&word.as_str()),
        None => true,
    };
    is_server.then_some(database)
}
