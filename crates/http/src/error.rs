use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use catga_host::VariableError;
use catga_vocabulary::Fault;

use crate::AdminTokenError;

/// What a valid CORS origin looks like.
pub(crate) const ORIGIN_EXPECTED: &str = "it must be in full, as browsers name it, such as \
                                          https://shop.example or http://localhost:3000, or `*` for all";

/// Why a server did not start, or failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// Another program has the port.
    #[error(
        "cannot listen on {0}: {why}; stop it, or choose another port with the environment variable PORT",
        why = catga_host::PORT_TAKEN
    )]
    PortInUse(SocketAddr),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {reason}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        reason: io::Error,
    },
    /// An environment variable is invalid.
    #[error("{}", VariableError { name, value: value.clone(), expected })]
    Environment {
        /// The variable.
        name: &'static str,
        /// Its value; empty for a secret.
        value: String,
        /// The expected value, or why the value is invalid.
        expected: &'static str,
    },
    /// The admin token is invalid.
    #[error(transparent)]
    AdminToken(AdminTokenError),
    /// A CORS origin is invalid.
    #[error("`{0}` is not a valid CORS origin: {expected}", expected = ORIGIN_EXPECTED)]
    Origin(String),
    /// The address of a trusted proxy is invalid.
    #[error("`{0}` is not a valid proxy: {expected}", expected = crate::auth::rates::EXPECTED_PROXY)]
    Proxy(String),
    /// The certificate or the key for HTTPS is unusable.
    #[error("cannot serve HTTPS: {0}")]
    Https(String),
    /// This variable is meant to set tokens or API keys, and the server has none.
    #[error(
        "the variable {0} has no effect, so the server would admit all clients: write it with double underscores, as \
         in CATGA__HTTP__TOKENS__ISSUER, and add `.config(&Config::load()?)` to the builder of the node; or unset it"
    )]
    CallersNotConfigured(String),
    /// A variable is meant to set tokens or API keys, and the configuration does not know its name.
    #[error(
        "the variable {name} has no effect, so the server would admit all clients: write it with double underscores, \
         as {meant}, or unset it"
    )]
    MisspelledVariable {
        /// The variable.
        name: String,
        /// The name with the separators that the configuration reads.
        meant: String,
    },
    /// This variable is meant to set tokens or API keys, and its name has a byte-order mark or blanks.
    #[error(
        "the name of the variable \"{}\" has a byte-order mark or blanks, so the server would admit all clients: \
         remove them, and save the file of variables as UTF-8 without a byte-order mark",
        .0.escape_default()
    )]
    InvisibleInVariable(String),
    /// This variable is meant to set tokens or API keys and is blank, and the server has none.
    #[error(
        "the variable {0} is blank, so the server would admit all clients: set a value, or unset it"
    )]
    BlankVariable(String),
    /// This variable is meant to be `BACKUP_DIR`, and the node has no backups.
    #[error(
        "the variable {0} has no effect, so the node would have no backups: name it BACKUP_DIR, or unset it"
    )]
    MisspelledBackupDir(String),
    /// The server would open its routes to other machines, and has neither callers nor `Routes::public`.
    #[error("{0}")]
    Exposed(String),
    /// The node could lose the commands that the server acknowledges.
    #[error(transparent)]
    NotDurable(catga_runtime::StartFault),
    /// Files or variables have settings, and the node has no configuration that would apply them.
    #[error(
        "the node does not apply {}: add `.config(&Config::load()?)` to its builder, or remove what is not meant for it{}",
        names.join(", "),
        data_dir.as_deref().map(data_advice).unwrap_or_default()
    )]
    UnreadSettings {
        /// The files and variables.
        names: Vec<String>,
        /// Where the node keeps its data without them.
        data_dir: Option<PathBuf>,
    },
    /// Settings of the configuration are invalid. Each reason names their lines or variables.
    #[error("the settings are invalid: {}", .0.join("; "))]
    Settings(Vec<String>),
    /// The routes are invalid.
    #[error(transparent)]
    Routes(#[from] RoutesError),
    /// The signals that stop the server cannot be handled.
    #[error("cannot listen for the signals that end the server: {0}")]
    Signals(io::Error),
    /// A second signal stopped the server before it had drained.
    #[error("a second signal arrived: the server stops without finishing current requests")]
    Forced,
    /// The node failed, for example because of its disk.
    #[error("the node has failed: {0}")]
    Node(Fault),
}

/// Settings that are applied for the first time may name another journal, which would begin empty.
fn data_advice(dir: &Path) -> String {
    format!(
        ". Its data is in {}: before you add that line, remove each setting of another data directory, cluster or \
         journal, or move the data there",
        dir.display()
    )
}

impl ServeError {
    pub(crate) fn listen(address: SocketAddr, reason: io::Error) -> Self {
        match reason.kind() {
            io::ErrorKind::AddrInUse => Self::PortInUse(address),
            _ => Self::Listen { address, reason },
        }
    }
}

impl From<VariableError> for ServeError {
    fn from(VariableError { name, value, expected }: VariableError) -> Self {
        Self::Environment { name, value, expected }
    }
}

/// All reasons why the routes of a service are invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutesError(pub(crate) Vec<String>);

impl RoutesError {
    /// Each reason, and what to do.
    pub fn reasons(&self) -> &[String] {
        &self.0
    }
}

impl fmt::Display for RoutesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the routes are invalid: ")?;
        f.write_str(&self.0.join("; "))
    }
}

impl std::error::Error for RoutesError {}
