//! Creates API keys.

use std::io::{self, Write};
use std::path::PathBuf;

use catga::Timestamp;
use catga::http::{ApiKeys, Principal};
use clap::Subcommand;
use serde_json::json;

use crate::{Done, Output, config};

/// The commands for API keys.
#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Generate a key, print it once, and add its hash to the file of keys.
    ///
    /// Nodes that read the file accept the key within a second. To revoke it, delete its entry.
    Create {
        /// The id of the caller. A caller may have several keys.
        id: String,
        /// A grant of the caller; repeat the option or separate grants by commas.
        #[arg(long = "grant", value_name = "GRANT", value_delimiter = ',')]
        grants: Vec<String>,
        /// The tenant of the caller.
        #[arg(long)]
        tenant: Option<String>,
        /// When the key expires, such as 2030-01-31T00:00:00Z.
        #[arg(long, value_name = "TIME")]
        expires: Option<Timestamp>,
        /// The file of keys, which is created if it is missing [default: the setting `http.api_keys.file`, or
        /// keys.toml]
        #[arg(long)]
        file: Option<PathBuf>,
    },
}

pub(crate) fn run(command: KeysCommand, output: Output) -> Done {
    let KeysCommand::Create { id, grants, tenant, expires, file } = command;
    let file = file.map_or_else(configured_file, Ok)?;
    let grants = grants.iter().flat_map(|grants| grants.split_whitespace());
    let mut caller = Principal::new(id.trim()).with_grants(grants);
    caller.tenant = tenant.map(|tenant| tenant.trim().into());
    caller.until = expires;
    let key = ApiKeys::add(&file, &caller)?;
    // Standard output has only the key, for scripts.
    let _ =
        writeln!(io::stderr(), "{} has the hash of this key, which is shown once:", file.display());
    output.write(&json!({ "id": &*caller.id, "key": key }), || key.clone())
}

fn configured_file() -> Result<PathBuf, String> {
    let file = config::settings().http.api_keys.file.get().map_err(|error| error.to_string())?;
    Ok(file.unwrap_or_else(|| "keys.toml".into()))
}
