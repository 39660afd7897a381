//! Chooses the name and the directory of a node whose journal is on NATS, PostgreSQL, Redis or MongoDB.

use std::error::Error;
use std::path::Path;

use catga::{Config, Servers};

use super::Application;

/// Returns the servers of `config`, and the name of the node with the data directory `dir`. `parent` is where all nodes
/// of this machine would have their directories.
///
/// # Errors
/// When the build lacks the feature, a setting is missing, or the program already has a journal on this disk.
pub(super) fn find(
    application: &Application,
    config: &Config,
    dir: &Path,
    parent: &Path,
) -> Result<(Servers, String), Box<dyn Error>> {
    let owner = Servers::owner_of(dir)?;
    if owner.is_none() {
        // A node under a new name must not begin an empty journal beside the data of its former one.
        Servers::owner_of(&parent.join("node1"))?;
    }
    let (servers, default_name) = Servers::of_config(config)?;
    // The default has the name of the host, which changes with each new container.
    let owner = if config.framework().node.name.is_set() { None } else { owner };
    Ok((servers.app(application.cluster_id), owner.map_or(default_name, |name| name.to_string())))
}
