//! The state in a SQLite database, in the tables of the Python program. Data without a column there
//! (counters, round-robin positions of services, commands) is in the additional table
//! `steersman_state`. The Go program stores its state as one JSON text in `state_store`; the next
//! change moves it into the tables.
//!
//! A command that changes the state holds the database lock from its first read to its commit, so
//! concurrent commands run one after the other.

use super::codec;
use super::json::Json;
use super::row::Row;
use super::state::{Pod, State};
use anyhow::{Context as _, anyhow, bail};
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};
use sqlx::{ConnectOptions as _, Connection as _, Executor as _};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for the lock. Other commands hold it for milliseconds, or for seconds with thousands of
/// pods.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// The tables of the Python program. Columns whose types differ between programs have none.
const TABLES: &str = "
CREATE TABLE IF NOT EXISTS nodes (id TEXT PRIMARY KEY, ip_address TEXT, total_cpu INTEGER, total_ram INTEGER, status TEXT, labels TEXT);
CREATE TABLE IF NOT EXISTS pods (id TEXT PRIMARY KEY, uid TEXT, name TEXT, namespace TEXT, node_id TEXT, image TEXT,
    desired_status TEXT, current_status TEXT, cpu_request INTEGER, mem_request INTEGER, labels TEXT);
CREATE TABLE IF NOT EXISTS services (name TEXT PRIMARY KEY, cluster_ip TEXT, selector TEXT, port INTEGER, target_port INTEGER);
CREATE TABLE IF NOT EXISTS replica_sets (name TEXT PRIMARY KEY, selector TEXT, replicas_count INTEGER, pod_template TEXT);
CREATE TABLE IF NOT EXISTS steersman_state (id TEXT PRIMARY KEY, data TEXT);
DELETE FROM pods; DELETE FROM nodes; DELETE FROM services; DELETE FROM replica_sets; DELETE FROM steersman_state;
";

/// Queries that return the rows of each table as JSON, with the field names of state files.
const NODES: &str =
    "SELECT json_object('name', id, 'ip_address', ip_address, 'cpu_capacity', total_cpu, 'mem_capacity', total_ram,
    'ready', json(iif(status = 'Ready', 'true', 'false')), 'labels', labels) FROM nodes ORDER BY rowid";
const PODS: &str =
    "SELECT json_object('uid', uid, 'name', name, 'node_name', node_id, 'image', image, 'phase', current_status,
    'cpu_request', cpu_request, 'mem_request', mem_request, 'labels', labels) FROM pods
    WHERE desired_status IS NOT 'Terminated' ORDER BY rowid";
const SERVICES: &str = "SELECT json_object('name', name, 'virtual_ip', cluster_ip, 'selector', selector, 'port', port,
    'target_port', target_port) FROM services ORDER BY rowid";
const REPLICA_SETS: &str = "SELECT json_object('name', name, 'selector', selector, 'replicas', replicas_count,
    'pod_template', pod_template) FROM replica_sets ORDER BY rowid";

/// An open database and the lock on it.
pub(super) struct Database {
    connection: SqliteConnection,
    path: PathBuf,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Reads the state in a database; returns `None` if the file does not exist.
///
/// # Errors
/// When the file is not a kclone database, or a row is invalid.
pub(super) async fn read(path: &Path) -> anyhow::Result<Option<State>> {
    if !path.try_exists().with_context(|| path.display().to_string())? {
        return Ok(None);
    }
    let mut database = Database::connect(path, "BEGIN").await?;
    let state = database.load().await?;
    database.close().await;
    Ok(Some(state))
}

impl Database {
    /// Opens or creates a database, takes its lock and reads its state.
    ///
    /// # Errors
    /// As [`read`], and when another program holds the lock for too long.
    pub(super) async fn open(path: &Path) -> anyhow::Result<(Self, State)> {
        let mut database = Database::connect(path, "BEGIN IMMEDIATE").await?;
        let state = database.load().await?;
        Ok((database, state))
    }

    async fn connect(path: &Path, begin: &'static str) -> anyhow::Result<Self> {
        let options = SqliteConnectOptions::new()
            .filename(path)
            .create_if_missing(begin != "BEGIN")
            .foreign_keys(false)
            .busy_timeout(LOCK_TIMEOUT)
            .disable_statement_logging();
        let opened = async {
            let mut connection = options.connect().await?;
            connection.execute(begin).await?;
            Ok::<_, sqlx::Error>(connection)
        };
        let connection = opened.await.map_err(|error| explain(path, &error))?;
        Ok(Database { connection, path: path.to_owned() })
    }

    /// Closes the connection, which releases the lock and discards uncommitted changes.
    pub(super) async fn close(self) {
        // SQLite rolls back after a failure here at the next start.
        let _closed = self.connection.close().await;
    }

    async fn query_strings(&mut self, query: &'static str) -> anyhow::Result<Vec<String>> {
        let rows = sqlx::query_scalar(query).fetch_all(&mut self.connection).await;
        rows.map_err(|error| explain(&self.path, &error))
    }

    /// Reads the rows of a table.
    async fn table<T>(
        &mut self,
        name: &str,
        query: &'static str,
        read: impl Fn(&Row<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        let texts = self.query_strings(query).await.with_context(|| format!("the table {name}"))?;
        let rows = texts.iter().zip(1..).map(|(text, number)| {
            let location = format!("{}: row {number} of table {name}", self.path.display());
            let json: Json = serde_json::from_str(text).with_context(|| location.clone())?;
            read(&Row::new(location, &json)?)
        });
        rows.collect()
    }

    async fn load(&mut self) -> anyhow::Result<State> {
        let tables = self.query_strings("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name").await?;
        let has = |name: &str| tables.iter().any(|table| table == name);
        if tables.is_empty() {
            return Ok(State::default());
        }
        let location = self.path.display().to_string();
        if !has("nodes") || !has("pods") {
            bail!("{location} belongs to another program, with the tables {}: choose another file", tables.join(", "));
        }
        if has("state_store")
            && let Some(text) = self.query_strings("SELECT data FROM state_store WHERE id = 'cluster'").await?.first()
        {
            return parse(text).with_context(|| format!("{location}: row cluster of table state_store"));
        }
        let mut state = State {
            nodes: self.table("nodes", NODES, codec::node).await?,
            pods: self.table("pods", PODS, |row| codec::pod(row, row, row)).await?,
            services: self.table("services", SERVICES, codec::service).await?,
            deployments: self.table("replica_sets", REPLICA_SETS, replica_set).await?,
            ..State::default()
        };
        if has("steersman_state") {
            let texts = self.query_strings("SELECT data FROM steersman_state WHERE id = 'cluster'").await?;
            for text in &texts {
                let extra = parse(text).with_context(|| format!("{location}: row cluster of table steersman_state"))?;
                supplement(&mut state, extra);
            }
        }
        state.normalize().with_context(|| location)
    }

    /// Writes the state and releases the lock.
    ///
    /// # Errors
    /// When the file cannot be written; it keeps its old contents.
    pub(super) async fn save(mut self, state: &State) -> anyhow::Result<()> {
        let written = self.write(state).await;
        let path = self.path.clone();
        self.close().await;
        written.map_err(|error| explain(&path, &error))
    }

    async fn write(&mut self, state: &State) -> Result<(), sqlx::Error> {
        let connection = &mut self.connection;
        connection.execute(sqlx::raw_sql(TABLES)).await?;
        for node in &state.nodes {
            let status = if node.ready { "Ready" } else { "NotReady" };
            let insert =
                "INSERT INTO nodes (id, ip_address, total_cpu, total_ram, status, labels) VALUES (?, ?, ?, ?, ?, ?)";
            let query = sqlx::query(insert).bind(&node.name).bind(&node.address).bind(node.capacity.cpu);
            query
                .bind(node.capacity.mem)
                .bind(status)
                .bind(node.labels.json().to_string())
                .execute(&mut *connection)
                .await?;
        }
        // The Python program may have created a numeric column.
        let type_of_id = "SELECT type FROM pragma_table_info('pods') WHERE name = 'id'";
        let type_of_id: Option<String> = sqlx::query_scalar(type_of_id).fetch_optional(&mut *connection).await?;
        let id_is_number = type_of_id.is_some_and(|name| name.to_uppercase().contains("INT"));
        for pod in &state.pods {
            insert_pod(connection, pod, id_is_number).await?;
        }
        for service in &state.services {
            let insert = "INSERT INTO services (name, cluster_ip, selector, port, target_port) VALUES (?, ?, ?, ?, ?)";
            let query = sqlx::query(insert).bind(&service.name).bind(service.vip.to_string());
            let query = query.bind(service.selector.json().to_string()).bind(service.port).bind(service.target_port);
            query.execute(&mut *connection).await?;
        }
        for deployment in &state.deployments {
            let insert = "INSERT INTO replica_sets (name, selector, replicas_count, pod_template) VALUES (?, ?, ?, ?)";
            let query = sqlx::query(insert).bind(&deployment.name).bind(deployment.selector.json().to_string());
            let template = codec::template_json(&deployment.template).to_string();
            query.bind(deployment.replicas).bind(template).execute(&mut *connection).await?;
        }
        let extra = sqlx::query("INSERT INTO steersman_state (id, data) VALUES ('cluster', ?)");
        extra.bind(codec::write(state, &[]).to_string()).execute(&mut *connection).await?;
        let has_store = "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'state_store'";
        if sqlx::query_scalar::<_, i64>(has_store).fetch_one(&mut *connection).await? > 0 {
            // The tables hold this state now. A later row from the Go program is newer.
            connection.execute("DELETE FROM state_store WHERE id = 'cluster'").await?;
        }
        connection.execute("COMMIT").await.map(drop)
    }
}

async fn insert_pod(connection: &mut SqliteConnection, pod: &Pod, id_is_number: bool) -> Result<(), sqlx::Error> {
    let insert = "INSERT INTO pods (id, uid, name, namespace, node_id, image, desired_status, current_status, cpu_request, mem_request, labels)
        VALUES (?, ?, ?, 'default', ?, ?, 'Running', ?, ?, ?, ?)";
    let query = sqlx::query(insert);
    let query = if id_is_number { query.bind(pod.uid.cast_signed()) } else { query.bind(pod.id()) };
    let template = &pod.template;
    let query = query.bind(pod.id()).bind(&pod.name).bind(&pod.node).bind(&template.image).bind(pod.phase.to_string());
    let query = query.bind(template.request.cpu).bind(template.request.mem).bind(template.labels.json().to_string());
    query.execute(connection).await.map(drop)
}

/// Parses a state.
pub(super) fn parse(text: &str) -> anyhow::Result<State> {
    let text = text.trim_start_matches('\u{feff}');
    let json: Json = serde_json::from_str(text).map_err(|error| anyhow!("invalid JSON: {error}"))?;
    codec::read(&json)
}

fn replica_set(row: &Row<'_>) -> anyhow::Result<super::state::Deployment> {
    let template: Json = serde_json::from_str(&row.text("pod_template")?)
        .map_err(|error| row.error(format!("pod_template: {error}")))?;
    codec::deployment(row, &row.inner("pod_template", &template)?)
}

/// Adds the data for which the tables have no columns. The tables define which objects exist, and
/// where.
fn supplement(state: &mut State, extra: State) {
    (state.uid_counter, state.vip_counter) = (extra.uid_counter, extra.vip_counter);
    let mut pods: BTreeMap<u64, Pod> = extra.pods.into_iter().map(|pod| (pod.uid, pod)).collect();
    for pod in &mut state.pods {
        if let Some(known) = pods.remove(&pod.uid) {
            pod.template.command = known.template.command;
            (pod.message, pod.restarts, pod.start_time) = (known.message, known.restarts, known.start_time);
        }
    }
    let rr_indexes: BTreeMap<String, u64> =
        extra.services.into_iter().map(|service| (service.name, service.rr_index)).collect();
    for service in &mut state.services {
        service.rr_index = rr_indexes.get(&service.name).copied().unwrap_or(0);
    }
    let mut taints: BTreeMap<String, Vec<Json>> =
        extra.nodes.into_iter().map(|node| (node.name, node.taints)).collect();
    for node in &mut state.nodes {
        node.taints = taints.remove(&node.name).unwrap_or_default();
    }
}

/// Converts an SQLite error into a message with the file and a fix.
fn explain(path: &Path, error: &sqlx::Error) -> anyhow::Error {
    let location = path.display();
    let code = error.as_database_error().and_then(|error| error.code()?.parse::<u32>().ok()).map(|code| code & 0xff);
    let message = error.as_database_error().map_or_else(|| error.to_string(), |error| error.message().to_owned());
    match code {
        Some(5 | 6) => anyhow!("{location} is in use by another program: try again later"),
        Some(26) => anyhow!("{location} is not an SQLite database: choose another file"),
        Some(14) => anyhow!("cannot open {location}: check that its directory exists and is writable ({message})"),
        _ => anyhow!("{location}: {message}"),
    }
}
