//! Runs all nodes on this machine.

use std::cell::RefCell;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use catga::DataDir;
use catga::host::{MachineCheck, Severity};
use catga::tools::doctor;

use super::members::Members;
use super::settings::Settings;
use super::{Application, Outcome};
use crate::supervisor::supervise_all;
use crate::{Server, ServerOptions, Servers, StatusAccess};

/// The nodes that run on this machine, for the [welcome](super::Launcher::welcome).
///
/// ```
/// fn welcome(cluster: &catga_fleet::LocalCluster) -> String {
///     format!("Try it: curl localhost:{}/books\n", cluster.ports[0])
/// }
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct LocalCluster {
    /// The port of each node, at `localhost`. Without shards, there are at least three.
    pub ports: Vec<u16>,
    /// True if the nodes serve HTTPS.
    pub has_https: bool,
    /// True if requests need a token or an API key.
    pub has_callers: bool,
}

/// Runs each node of a cluster in a process on this machine.
pub(super) struct Runner {
    pub(super) members: Members,
    /// The parent of the nodes' data directories.
    pub(super) dir: PathBuf,
    /// The directory of the certificates, for TLS between the nodes.
    pub(super) tls: Option<PathBuf>,
    /// The settings; each node reads them again.
    pub(super) settings: Box<Settings>,
}

/// Runs the nodes until a signal arrives or the majority is lost, and shuts them down.
pub(super) async fn run(application: &Application, runner: Runner) -> Outcome {
    let options = options_of(runner.members.all().len(), &runner.dir)?;
    let servers = Servers::new(options, runner.members.first_port());
    run_clusters(application, &runner.settings, &runner.dir, vec![servers]).await
}

/// The options of `count` nodes of this program, with their data in `dir`.
pub(super) fn options_of(count: usize, dir: &Path) -> io::Result<Vec<ServerOptions>> {
    let arguments = || forwarded(env::args_os().skip(1));
    let options = ServerOptions::cluster_of(count, env::current_exe()?, dir).into_iter();
    Ok(options.map(|options| options.verbose().arguments(arguments())).collect())
}

/// Runs one cluster, or one for each shard.
pub(super) async fn run_clusters(
    application: &Application,
    settings: &Settings,
    dir: &Path,
    clusters: Vec<Servers>,
) -> Outcome {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let data = DataDir::new(&dir);
    let checks = doctor(&data).await;
    let local = LocalCluster {
        ports: clusters.iter().flat_map(Servers::addresses).map(|address| address.port()).collect(),
        has_https: settings.has_https(),
        has_callers: settings.serves_callers(),
    };
    let first = dir.join(clusters[0].all()[0].options().label());
    let ready = RefCell::new(vec![None; clusters.len()]);
    let welcome = |servers: &Servers, leader, dashboard: &str| {
        let place =
            usize::from(servers.addresses()[0].port() - local.ports[0]) / servers.all().len();
        ready.borrow_mut()[place] = Some(list(&local, servers, leader, dashboard));
        let lists: Option<Vec<_>> = ready.borrow().iter().cloned().collect();
        let Some(lists) = lists else { return String::new() };
        // All nodes have the same settings.
        let running = servers.all().iter().find(|server| server.pid().is_some());
        let log = running.map(Server::log_since_start).unwrap_or_default();
        warnings(&checks, &log) + welcome(application, settings, &local, &first, &lists).as_str()
    };
    match supervise_all(clusters, &dir, &status_access(settings), &welcome).await {
        Err(why) => Err(format!("{why}{}", disk_errors(&doctor(&data).await)).into()),
        done => done,
    }
}

/// The problems among the `checks` of the machine, and the warnings about settings in the `log` of a node.
pub(super) fn warnings(checks: &[MachineCheck], log: &str) -> String {
    // The check of the log is about this process, not about the nodes.
    let machine =
        checks.iter().filter(|check| check.severity > Severity::Good && check.about != "log");
    let is_of_settings = |line: &&str| {
        line.contains("WARN") && (line.contains("catga::logging") || line.contains("catga::config"))
    };
    let settings = log.lines().filter(is_of_settings).map(|line| format!("{line}\n\n"));
    machine.map(|check| format!("warning: {check}\n\n")).chain(settings).collect()
}

/// A line for each error of the disk: a node cannot log that the disk of its log is full.
pub(super) fn disk_errors(checks: &[MachineCheck]) -> String {
    let of_disk = checks.iter().filter(|check| matches!(check.about, "room" | "file system"));
    let errors = of_disk.filter(|check| check.severity == Severity::Error);
    errors.flat_map(|check| ["\n".to_owned(), check.to_string()]).collect()
}

/// Returns the `arguments` that each node gets. `Server` adds the option `--with-parent`.
pub(super) fn forwarded(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut is_value = false;
    arguments
        .filter(|argument| {
            is_value |= argument == "--";
            is_value || argument != "--with-parent"
        })
        .collect()
}

/// Never returns `Open`: authentication or a layer of the routes may reject the status request.
pub(super) fn status_access(settings: &Settings) -> StatusAccess {
    if settings.has_https() {
        StatusAccess::Closed
    } else {
        StatusAccess::Operator(settings.variables().clone())
    }
}

/// The lines about the nodes of one cluster.
fn list(local: &LocalCluster, servers: &Servers, leader: Option<usize>, dashboard: &str) -> String {
    let scheme = if local.has_https { "https" } else { "http" };
    let mut text = String::new();
    for (number, server) in servers.all().iter().enumerate() {
        let role = if Some(number) == leader { "   leader" } else { "" };
        let state = match server.pid() {
            Some(pid) => format!("process {pid}{role}"),
            None => "has exited".to_owned(),
        };
        let name = server.options().label();
        let port = server.address().port();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {name}  {scheme}://localhost:{port}   {state}");
    }
    format!("{text}\n{dashboard}")
}

/// `dir` is the data directory of the first node.
fn welcome(
    application: &Application,
    settings: &Settings,
    cluster: &LocalCluster,
    dir: &Path,
    lists: &[String],
) -> String {
    let scheme = if cluster.has_https { "https" } else { "http" };
    let title = application.title;
    let count = cluster.ports.len();
    let whole = match lists.len() {
        1 => "one cluster".to_owned(),
        shards => format!("{shards} shards"),
    };
    let own = (application.welcome)(cluster);
    let own = if own.is_empty() { own } else { format!("{}\n\n", own.trim_end()) };
    let first = cluster.ports[0];
    let dir = dir.display();
    let lists = lists.join("\n");
    let mut text = format!(
        "{title} is running: {count} processes form {whole}.

{lists}  the API        {scheme}://localhost:{first}/swagger-ui
  data and logs  {dir}, {dir}.log and so on

{own}Kill the leader with `kill -9` and its process id: the other nodes continue, and it is restarted.
If a node exits on its own, its error is printed here, and the other nodes continue without it.
Ctrl-C drains and stops all nodes.
"
    );
    if settings.has_callers() {
        text.push_str("The settings have callers: send a token or an API key with each request.\n");
    } else if cluster.has_callers {
        text.push_str("The routes have callers: send a credential with each request.\n");
    }
    text
}
