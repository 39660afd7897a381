//! Applies the backend settings, which may also select the backend.

use catga_config::{AnySetting, Config};
use catga_runtime::{AnyBackend, Memory, Overridable, StartFault};
use catga_vocabulary::NodeName;

use crate::{Cluster, DataDir};

/// The settings that only a backend reads. A trailing `.` matches a whole section.
const OF_BACKENDS: &[&str] = &[
    "app",
    "node.data_dir",
    "node.engine_version_max",
    "storage.",
    "cluster.",
    "journal.",
    "nats.replicas",
    "nats.max_bytes",
    "nats.monitor",
];
const OF_DATA: &[&str] = &["node.", "storage."];

pub(super) fn apply(config: &Config, node: &mut Overridable) {
    let settings = config.framework();
    match choose(config, node) {
        Ok(used) => {
            let is_among = |all: &[&str], path: &str| {
                all.iter().any(|known| {
                    path == *known || (known.ends_with('.') && path.starts_with(known))
                })
            };
            let given = settings
                .all()
                .into_iter()
                .filter(|setting| setting.origin().is_some())
                .map(AnySetting::path);
            let unused = given.filter(|path| is_among(OF_BACKENDS, path) && !is_among(&used, path));
            for setting in unused {
                tracing::warn!(setting, "the setting has no effect with the backend of this node");
            }
        }
        Err(fault) => node.faults.push(fault),
    }
    if let Ok(Some(name)) = settings.node.name.get() {
        node.name = Some(NodeName::new(name));
    }
}

/// Replaces the backend of `node`, and returns the settings that it has used.
fn choose(config: &Config, node: &mut Overridable) -> Result<Vec<&'static str>, StartFault> {
    let settings = config.framework();
    let cluster = node.backend.get::<Cluster>().cloned();
    let data = node.backend.get::<DataDir>().cloned();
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
    let data = match (data, settings.node.data_dir.get()?) {
        (Some(data), Some(dir)) => Some(data.at(dir)),
        (data, dir) => data.or(dir.map(DataDir::new)),
    };
    let data = data.map(|data| data.apply(settings)).transpose()?;
    let is_cluster = cluster.is_some() || settings.cluster.members.is_set();
    let is_on_servers = servers.is_some() || settings.journal.r#in.is_set();
    if is_cluster && is_on_servers {
        let why = "a node is either a member of a Raft cluster (`cluster.members`) or has its journal on servers \
                   (`journal.in`); configure only one of them";
        return Err(invalid("backend", "both a Raft cluster and a journal on servers", why));
    }
    let mut used = if data.is_some() || is_cluster { OF_DATA.to_vec() } else { Vec::new() };
    if is_cluster {
        let cluster = Cluster::configured(cluster, data, config, &mut node.name);
        node.backend = AnyBackend::new(
            cluster.map_err(|why| invalid("cluster", "used with these settings", why))?,
        );
        used.push("cluster.");
        check_connections(config, node, true, "keep it on the disks of its cluster")?;
    } else if is_on_servers {
        #[cfg(not(feature = "servers"))]
        return Err(invalid(
            "journal.in",
            "set",
            "this program was built without the features `nats`, `redis`, `postgres` and `mongodb` of `catga`",
        ));
        #[cfg(feature = "servers")]
        {
            let servers = crate::Servers::configured(servers, data, config, &mut node.name);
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
            } else {
                used.push("nats.");
            }
            node.backend = AnyBackend::new(servers);
        }
    } else {
        check_alone(config, node, data.is_some())?;
        if let Some(data) = data {
            node.backend = AnyBackend::new(data);
        }
    }
    Ok(used)
}

/// Fails if the settings were meant to give a node that runs alone a more durable journal than it has.
fn check_alone(config: &Config, node: &Overridable, has_disk: bool) -> Result<(), StartFault> {
    let fate = if has_disk { "run alone" } else { "keep its journal in memory" };
    let settings = config.framework();
    let chooses = [settings.cluster.members.path(), settings.journal.r#in.path()].into_iter();
    for setting in chooses.chain((!has_disk).then_some(settings.node.data_dir.path())) {
        if let Some(origin) = config.blank_origin(setting) {
            let why = format!("the node would {fate}; give {origin} a value, or remove it");
            return Err(invalid(setting, "blank", why));
        }
    }
    if settings.cluster.secret.is_set() {
        let why = format!(
            "the node would {fate}, and each replica would have a journal of its own; set CLUSTER_MEMBERS, or \
             remove CLUSTER_SECRET"
        );
        return Err(invalid(settings.cluster.secret.path(), "set without members", why));
    }
    check_connections(config, node, has_disk, fate)
}

/// Warns of each connection that does not have the journal, or fails if the node has no disk.
fn check_connections(
    config: &Config,
    node: &Overridable,
    has_disk: bool,
    fate: &str,
) -> Result<(), StartFault> {
    let settings = config.framework();
    for (server, store) in [
        (&settings.postgres.connection, "postgres"),
        (&settings.redis.connection, "redis"),
        (&settings.mongo.connection, "mongodb"),
        (&settings.nats.url, "jetstream"),
    ] {
        let carries_calls = node.has_calls && store == "jetstream";
        if !server.is_set() || carries_calls {
            continue;
        }
        let why = format!(
            "without `journal.in = \"{store}\"` the node does not keep its journal on that server, and would {fate}"
        );
        let setting = server.path();
        // A node in memory that names a database is a mistake.
        if !has_disk && store != "jetstream" {
            return Err(invalid(setting, "set alone", why));
        }
        tracing::warn!(setting, "{why}; that is right if only tables or bridges use the server");
    }
    Ok(())
}

fn invalid(option: &'static str, value: &str, why: impl ToString) -> StartFault {
    StartFault::BadOption { option, value: value.to_owned(), why: why.to_string() }
}
