//! The options and the settings of a program with shards.

use std::collections::BTreeMap;
use std::path::PathBuf;

use catga::config::Secret;
use serde::Deserialize;

// Not a doc comment: clap would use it as the help text of the program.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct ShardOptions {
    /// The number of shards. Only a move with a stop changes it; see docs/operate/shards.md [env: SHARDS__COUNT].
    #[arg(long, global = true, value_name = "COUNT")]
    pub(super) shards: Option<usize>,
    /// Run or operate only this shard, counted from 0 [env: SHARDS__OWN].
    #[arg(long, global = true, value_name = "NUMBER")]
    pub(super) shard: Option<usize>,
}

/// The section `shards`, which `docs/operate/shards.md` describes.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Section {
    pub(super) count: Option<usize>,
    pub(super) own: Option<usize>,
    pub(super) urls: Vec<String>,
    /// Not the secret of the cluster, since that one never crosses the network.
    pub(super) secret: Option<Secret>,
    pub(super) other_secret: Option<Secret>,
    pub(super) tls_ca: Option<PathBuf>,
    /// Apart from the section `nats`, since calls need another account than a journal.
    pub(super) nats: BTreeMap<String, Secret>,
}
