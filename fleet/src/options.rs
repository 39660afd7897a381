//! Describes how a process of the service is started.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

/// How a process of the service is started.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerOptions {
    /// The program.
    pub program: PathBuf,
    /// The name of the node, such as `node1`.
    pub node: String,
    /// The data directory.
    pub dir: PathBuf,
    /// The log file. Defaults to the path of `dir` with the suffix `.log`.
    pub log: PathBuf,
    /// Logs at the program's default level. If false, logs only warnings, unless RUST_LOG is set.
    pub verbose: bool,
    /// Keeps a short log, so that a node that was down needs a snapshot.
    pub short_log: bool,
    /// Joins an existing cluster.
    pub join: bool,
    /// The directory of the certificates, for TLS between the nodes.
    pub tls: Option<PathBuf>,
    /// The address to listen on, which must belong to this machine.
    pub host: IpAddr,
    /// A command line that precedes the program, for instance to run it in a network namespace. It must
    /// replace itself by the program (exec) instead of waiting for it.
    pub launcher: Vec<OsString>,
    /// Arguments in place of `--nodes` and `--port`, for a program that has other options.
    pub arguments: Option<Vec<OsString>>,
    /// Additional environment variables.
    pub variables: Vec<(&'static str, String)>,
    /// The name of its shard, for messages.
    pub(crate) shard: Option<String>,
}

impl ServerOptions {
    /// Creates options for `program` with the data directory `dir`.
    pub fn new(program: impl Into<PathBuf>, dir: impl Into<PathBuf>) -> Self {
        let dir = dir.into();
        let mut log = dir.clone().into_os_string();
        log.push(".log");
        let node = "node1".to_owned();
        Self {
            program: program.into(),
            node,
            dir,
            log: log.into(),
            verbose: false,
            short_log: false,
            join: false,
            tls: None,
            host: Ipv4Addr::LOCALHOST.into(),
            launcher: Vec::new(),
            arguments: None,
            variables: Vec::new(),
            shard: None,
        }
    }

    /// The node in messages, such as `accounts-2/node1`.
    pub(crate) fn label(&self) -> String {
        self.shard
            .as_ref()
            .map_or_else(|| self.node.clone(), |shard| format!("{shard}/{}", self.node))
    }

    /// Creates options for a cluster of three nodes, each with a directory in `dir`.
    pub fn cluster(program: impl Into<PathBuf>, dir: &Path) -> Vec<Self> {
        Self::cluster_of(3, program, dir)
    }

    /// Creates options for a cluster of `count` nodes, each with a directory in `dir`.
    pub fn cluster_of(count: usize, program: impl Into<PathBuf>, dir: &Path) -> Vec<Self> {
        let program = program.into();
        let names = (1..=count).map(|number| format!("node{number}"));
        names.map(|name| Self::new(&program, dir.join(&name)).node(&name)).collect()
    }

    /// Sets the name of the node.
    #[must_use]
    pub fn node(mut self, node: &str) -> Self {
        node.clone_into(&mut self.node);
        self
    }

    /// Sets the data directory, but not the log file.
    #[must_use]
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dir = dir.into();
        self
    }

    /// Sets the log file.
    #[must_use]
    pub fn log(mut self, log: impl Into<PathBuf>) -> Self {
        self.log = log.into();
        self
    }

    /// Joins an existing cluster.
    #[must_use]
    pub fn join(mut self) -> Self {
        self.join = true;
        self
    }

    /// Keeps a short log.
    #[must_use]
    pub fn short_log(mut self) -> Self {
        self.short_log = true;
        self
    }

    /// Uses TLS between the nodes, with the certificates in `dir`.
    #[must_use]
    pub fn tls(mut self, dir: impl Into<PathBuf>) -> Self {
        self.tls = Some(dir.into());
        self
    }

    /// Logs at the program's default level.
    #[must_use]
    pub fn verbose(mut self) -> Self {
        self.verbose = true;
        self
    }

    /// Sets the address to listen on.
    #[must_use]
    pub fn host(mut self, host: impl Into<IpAddr>) -> Self {
        self.host = host.into();
        self
    }

    /// Sets the command line that precedes the program.
    #[must_use]
    pub fn launcher(mut self, launcher: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.launcher = launcher.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the arguments that replace `--nodes` and `--port`. They come after `--with-parent` and the other options.
    ///
    /// ```
    /// let bank = catga_fleet::ServerOptions::new("shop", "data/bank").arguments(["--role", "bank"]);
    /// ```
    #[must_use]
    pub fn arguments(mut self, arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.arguments = Some(arguments.into_iter().map(Into::into).collect());
        self
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn variable(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.variables.push((name, value.into()));
        self
    }
}
