//! Variables that an image reads only while its volume is empty, such as the password of a database.

use crate::compose::ComposeService;
use crate::edit::{Edit, setting_of};
use crate::facts::observed::Explanation;
use crate::facts::peers::peers;
use crate::history;
use crate::messages::mentions;
use crate::view::View;
use std::time::Duration;
use steersman_domain::{EnvVar, PersistentVolumeClaim, Pod};

/// The time between a volume and a pod from which the pod cannot be the first one on that volume.
const FIRST_POD_TIME: Duration = Duration::from_secs(3);

/// A kind of server that keeps its first settings in its data.
struct Server {
    variables: &'static [&'static str],
    /// The words by which it refuses a user, a password or a database, in lower case.
    refusals: &'static [&'static str],
}

const SERVERS: &[Server] = &[
    Server {
        variables: &[
            "POSTGRES_PASSWORD",
            "POSTGRES_USER",
            "POSTGRES_DB",
            "POSTGRESQL_PASSWORD",
            "POSTGRESQL_USERNAME",
            "POSTGRESQL_DATABASE",
        ],
        refusals: &["password authentication failed", "\" does not exist", "28p01"],
    },
    Server {
        variables: &[
            "MYSQL_PASSWORD",
            "MYSQL_ROOT_PASSWORD",
            "MYSQL_USER",
            "MYSQL_DATABASE",
            "MARIADB_PASSWORD",
            "MARIADB_ROOT_PASSWORD",
            "MARIADB_USER",
            "MARIADB_DATABASE",
        ],
        refusals: &["access denied for user", "unknown database"],
    },
    Server {
        variables: &["MONGO_INITDB_ROOT_PASSWORD", "MONGO_INITDB_ROOT_USERNAME"],
        refusals: &["authentication failed", "authenticationfailed", "usernotfound"],
    },
    Server {
        variables: &["RABBITMQ_DEFAULT_PASS", "RABBITMQ_DEFAULT_USER", "RABBITMQ_DEFAULT_VHOST"],
        refusals: &["access_refused", "access-refused", "login refused", "not_allowed"],
    },
    Server { variables: &["MSSQL_SA_PASSWORD", "SA_PASSWORD"], refusals: &["login failed for user"] },
    Server {
        variables: &[
            "GF_SECURITY_ADMIN_PASSWORD",
            "DOCKER_INFLUXDB_INIT_PASSWORD",
            "DOCKER_INFLUXDB_INIT_ADMIN_TOKEN",
            "KEYCLOAK_ADMIN_PASSWORD",
            "NEO4J_AUTH",
        ],
        refusals: &["unauthorized", "invalid username or password", "invalid_user_credentials"],
    },
];

fn is_name(variable: &EnvVar) -> bool {
    ["_USER", "_USERNAME", "_DB", "_DATABASE", "_VHOST"].iter().any(|ending| variable.name.ends_with(ending))
}

fn variables(pod: &Pod) -> impl Iterator<Item = &EnvVar> {
    pod.spec.containers.iter().flat_map(|container| &container.env)
}

/// Returns whether a line names a user or a database, which servers put in quotes.
fn quotes(line: &str, name: &str) -> bool {
    !name.is_empty() && line.split(['"', '\'', '\\']).any(|part| part == name)
}

/// The storage of a server.
struct Data<'a> {
    /// Such as `the volume data`.
    title: String,
    claim: Option<&'a PersistentVolumeClaim>,
}

impl<'a> Data<'a> {
    fn of(view: &View<'a>, pod: &Pod) -> Option<Self> {
        if let Some(source) = pod.spec.volumes.iter().find_map(|volume| volume.persistent_volume_claim.as_ref()) {
            let claim = view.get(&pod.metadata.namespace, &source.claim_name);
            return Some(Data { title: format!("the volume {}", source.claim_name), claim });
        }
        let mut mounts = pod.spec.containers.iter().flat_map(|container| &container.volume_mounts);
        let path = mounts.find_map(|mount| {
            let volume = pod.spec.volumes.iter().find(|volume| volume.name == mount.name && !mount.read_only)?;
            Some(&volume.host_path.as_ref()?.path)
        })?;
        Some(Data { title: format!("the directory {path}"), claim: None })
    }
}

/// Returns whether the history of a server shows a new value of a variable since its data was created.
fn has_changed<'a>(view: &View<'a>, server: ComposeService<'a>, data: &Data<'_>, variable: &EnvVar) -> bool {
    let workload = server.workload();
    let created = data.claim.and_then(|claim| claim.metadata.creation_timestamp);
    let is_change = |edit: &Edit| {
        let is_of_variable =
            edit.differences.iter().any(|field| setting_of(&field.path) == Some(variable.name.as_str()));
        is_of_variable && Some(edit.time) >= created
    };
    history::edits(view, &workload).iter().any(is_change)
        || history::last_rollout(view, &workload, None).is_some_and(|edit| is_change(&edit))
}

/// Returns the variable of a server that its data contradicts.
fn outdated<'a, 'p>(
    view: &View<'a>,
    client: &Pod,
    server: ComposeService<'a>,
    pod: &'p Pod,
    data: &Data<'_>,
    line: &str,
) -> Option<&'p EnvVar> {
    let known = SERVERS.iter().filter(|it| mentions(line, it.refusals)).flat_map(|it| it.variables);
    let mut candidates: Vec<&EnvVar> = known.filter_map(|name| variables(pod).find(|it| it.name == *name)).collect();
    let is_other_user = candidates.iter().any(|it| it.name.contains("_USER") && !quotes(line, &it.value));
    let is_about_name = mentions(line, &["does not exist", "unknown database"]);
    // A refusal of a password may hide an unknown user, but says nothing about a database.
    let is_named = |it: &EnvVar| {
        quotes(line, &it.value) && (is_about_name || !it.name.contains("_D") || it.name.contains("_USER"))
    };
    candidates.retain(|it| if is_name(it) { is_named(it) } else { !is_about_name });
    if let Some(changed) = candidates.iter().find(|variable| has_changed(view, server, data, variable)) {
        return Some(changed);
    }
    // After a `down`, the history begins anew. The data is then older than the pod, and refuses what both sides now have.
    let created = data.claim?.metadata.creation_timestamp?;
    let is_inherited = pod.metadata.creation_timestamp >= Some(created.after(FIRST_POD_TIME));
    if !is_inherited || client.metadata.uid == pod.metadata.uid {
        return None;
    }
    let is_root = |variable: &EnvVar| variable.name.contains("_ROOT_");
    candidates
        .into_iter()
        .find(|it| if is_name(it) { is_about_name } else { is_shared(client, it) && (!is_other_user || is_root(it)) })
}

/// Explains a line in which a server refuses what its variables promise. `client` may be the server itself.
pub(super) fn explain(view: &View<'_>, client: &Pod, line: &str) -> Option<Explanation> {
    if !SERVERS.iter().any(|server| mentions(line, server.refusals)) {
        return None;
    }
    let own = ComposeService::of(view, &client.metadata)?;
    // The address in such a line is often that of the client, so the settings name the servers.
    let called: Vec<ComposeService<'_>> = peers(view, client, own, "").into_iter().map(|peer| peer.service).collect();
    let others = if called.is_empty() { own.siblings(view) } else { called };
    [own].into_iter().chain(others).find_map(|server| {
        let pod = server.pod(view)?;
        let data = Data::of(view, pod)?;
        let variable = &outdated(view, client, server, pod, &data, line)?.name;
        let name = server.name();
        let place = server.cite(view, &format!("environment.{variable}"));
        Some(Explanation {
            why: format!(
                "{name} reads {variable}{place} only at its first start, so {} still holds the original value",
                data.title
            ),
            remedy: format!(
                "Restore the original value for {name} and its clients. Or make the same change in the running \
                 server, using its own tools in `{} sh`.",
                server.command("exec")
            ),
        })
    })
}

/// Returns whether a client has the value of a server's variable, by itself or in a URL.
fn is_shared(client: &Pod, variable: &EnvVar) -> bool {
    let in_url = format!(":{}@", variable.value);
    variables(client).any(|own| own.value == variable.value || own.value.contains(&in_url))
}
