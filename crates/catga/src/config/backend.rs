//! Applies the backend settings, which may also select the backend.

use catga_core::NodeName;
use catga_runtime::{AnyBackend, Memory, Overridable, StartFault};

use super::SettingValues;
use crate::{Cluster, DataDir};

/// The settings that only a backend reads. A trailing `.` matches a whole section.
const OF_BACKENDS: &[&str] =
    &["app", "node.data_dir", "node.engine_version_max", "storage.", "cluster.", "journal."];
const OF_DATA: &[&str] = &["node.", "storage."];

pub(super) fn apply(values: SettingValues<'_>, node: &mut Overridable) {
    match choose(values, node) {
        Ok(used) => {
            let is_among = |all: &[&str], path: &str| {
                all.iter().any(|it| path == *it || (it.ends_with('.') && path.starts_with(it)))
            };
            let unused =
                values.given().filter(|it| is_among(OF_BACKENDS, it) && !is_among(&used, it));
            for setting in unused {
                tracing::warn!(setting, "the setting has no effect with the backend of this node");
            }
        }
        Err(fault) => node.faults.push(fault),
    }
    if let Some(name) = values.text("node.name") {
        node.name = Some(NodeName::new(name));
    }
}

/// Replaces the backend of `node`, and returns the settings that it has used.
fn choose(
    values: SettingValues<'_>,
    node: &mut Overridable,
) -> Result<Vec<&'static str>, StartFault> {
    let (cluster, data) =
        (node.backend.get::<Cluster>().cloned(), node.backend.get::<DataDir>().cloned());
    #[cfg(feature = "servers")]
    let (servers, data) = crate::Servers::of_backend(&node.backend, data);
    #[cfg(not(feature = "servers"))]
    let servers = None::<()>;
    if cluster.is_none()
        && data.is_none()
        && servers.is_none()
        && node.backend.get::<Memory>().is_none()
    {
        return Ok(Vec::new());
    }
    let data = match (data, values.text("node.data_dir")) {
        (Some(data), Some(dir)) => Some(data.at(dir)),
        (data, dir) => data.or(dir.map(DataDir::new)),
    };
    let data = data.map(|data| with_storage(values, data));
    let is_cluster = cluster.is_some() || values.is_set("cluster.members");
    let is_on_servers = servers.is_some() || values.is_set("journal.in");
    if is_cluster && is_on_servers {
        let why = "a node is either a member of a Raft cluster (`cluster.members`) or has its journal on servers \
                   (`journal.in`); configure only one of them";
        return Err(invalid("backend", "both a Raft cluster and a journal on servers", why));
    }
    let mut used = if data.is_some() || is_cluster { OF_DATA.to_vec() } else { Vec::new() };
    if is_cluster {
        let storage = |data| with_storage(values, data);
        let cluster = Cluster::configured(cluster, data, values, storage, &mut node.name);
        node.backend = AnyBackend::new(
            cluster.map_err(|why| invalid("cluster", "used with these settings", why))?,
        );
        used.push("cluster.");
    } else if is_on_servers {
        #[cfg(not(feature = "servers"))]
        return Err(invalid(
            "journal.in",
            &values.text("journal.in").unwrap_or_default(),
            "this program was built without the features `nats`, `redis` and `postgres` of `catga`",
        ));
        #[cfg(feature = "servers")]
        {
            let servers = crate::Servers::configured(servers, data, values, &mut node.name);
            let servers =
                servers.map_err(|why| invalid("journal", "used with these settings", why))?;
            used.extend(["app", "journal."]);
            if servers.has_links() {
                used.extend([
                    "cluster.address",
                    "cluster.tls_ca",
                    "cluster.tls_cert",
                    "cluster.tls_key",
                ]);
            }
            node.backend = AnyBackend::new(servers);
        }
    } else {
        check_alone(values, data.is_some())?;
        if let Some(data) = data {
            node.backend = AnyBackend::new(data);
        }
    }
    Ok(used)
}

/// Fails if the settings were meant to give a node that runs alone a more durable journal than it has.
fn check_alone(values: SettingValues<'_>, has_disk: bool) -> Result<(), StartFault> {
    let fate = if has_disk { "run alone" } else { "keep its journal in memory" };
    let chooses = ["cluster.members", "journal.in"].into_iter();
    for setting in chooses.chain((!has_disk).then_some("node.data_dir")) {
        if let Some(origin) = values.0.blank_origin(setting) {
            let why = format!("the node would {fate}; give {origin} a value, or remove it");
            return Err(invalid(setting, "blank", why));
        }
    }
    for (setting, store) in [
        ("postgres.connection", "postgres"),
        ("redis.connection", "redis"),
        ("nats.url", "jetstream"),
    ] {
        let why = format!(
            "without `journal.in = \"{store}\"` the node does not keep its journal on that server, and would {fate}"
        );
        match values.is_set(setting) {
            // Tables and bridges may use the server too. A node in memory that names a database is a mistake.
            true if has_disk || store == "jetstream" => tracing::warn!(setting, "{why}"),
            true => return Err(invalid(setting, "set alone", why)),
            false => {}
        }
    }
    Ok(())
}

fn with_storage(values: SettingValues<'_>, mut data: DataDir) -> DataDir {
    if let Some(bytes) = values.bytes("storage.checkpoint_bytes") {
        data = data.checkpoint_bytes(bytes);
    }
    if let Some(interval) = values.time("storage.checkpoint_interval") {
        data = data.checkpoint_interval(interval);
    }
    if let Some(bytes) = values.bytes("storage.log_kept_bytes") {
        data = data.log_kept_bytes(bytes);
    }
    if let Some(bytes) = values.bytes("storage.segment_bytes") {
        data = data.segment_bytes(bytes as u64);
    }
    if let Some(dir) = values.text("storage.archive") {
        data = data.archive(dir);
    }
    if let Some(version) = values.number("node.engine_version_max") {
        data = data.engine_version_max(version);
    }
    data
}

fn invalid(option: &'static str, value: &str, why: impl ToString) -> StartFault {
    StartFault::BadOption { option, value: value.to_owned(), why: why.to_string() }
}
