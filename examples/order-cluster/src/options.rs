use std::error::Error;
use std::path::{Path, PathBuf};

use catga::Environment;
use catga_cli::{Output, directory_of};
use catga_crash_test::Demo;
use clap::error::ErrorKind;
use clap::{Args, CommandFactory, Parser, Subcommand};

use crate::members::{Members, own_address};
use crate::node::{Data, NodeOptions, Storage};
use crate::runner::Runner;
use crate::settings::Settings;

/// The environment variables, for `--help`.
pub(crate) const VARIABLES: &str = include_str!("variables.txt").trim_ascii_end();

/// The variables that only a cluster uses.
const CLUSTER_VARIABLES: [&str; 7] = [
    "CLUSTER_ADDRESS",
    "CLUSTER_MEMBERS",
    "CLUSTER_SECRET",
    "CLUSTER_TLS_CA",
    "CLUSTER_TLS_CA_KEY",
    "CLUSTER_TLS_CERT",
    "CLUSTER_TLS_KEY",
];

/// The order service.
///
/// By default it runs a cluster of three processes: acknowledged orders are on the disks of at least two
/// of them, and any one may fail. With NODE_ID or PORT it runs one of these nodes, and with --nodes 1 a
/// single node without a cluster. The API is documented at /swagger-ui.
#[derive(Parser)]
#[command(version, after_help = VARIABLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Options {
    #[command(subcommand)]
    tool: Option<Tool>,
    #[command(flatten)]
    layout: Layout,
    /// Run a crash test: place orders, kill and restart the leader meanwhile, and count lost orders. The
    /// data is kept if DATA_DIR is set or the test fails.
    #[arg(long, conflicts_with_all = ["join", "memory", "tls"])]
    demo: bool,
    /// How often the demo kills the leader.
    #[arg(
        long, default_value_t = 3, requires = "demo",
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    kills: u16,
    /// The minimum number of orders that the demo places.
    #[arg(
        long, default_value_t = 20_000, requires = "demo",
        value_parser = clap::value_parser!(u32).range(100..=80_000)
    )]
    orders: u32,
    /// Exit when standard input closes, so that the node does not outlive its parent.
    #[arg(long, hide = true)]
    with_parent: bool,
    /// Keep a short log, so that a node that was down needs a snapshot.
    #[arg(long, hide = true)]
    short_log: bool,
}

// The nodes of the cluster, and how this one runs. Not a doc comment: clap would use it as the help text of the
// program.
#[derive(Args)]
struct Layout {
    /// The number of nodes; 1 runs without a cluster.
    #[arg(
        long, default_value = "3", default_value_if("memory", "true", "1"),
        value_parser = ["1", "3", "5"]
    )]
    nodes: String,
    /// The port of the first node; the others use the ports after it.
    #[arg(long, default_value_t = 5001, value_parser = clap::value_parser!(u16).range(1..=65531))]
    port: u16,
    /// Join an existing cluster as an additional node with the name NODE_ID, on PORT. It is a learner until
    /// it is promoted.
    #[arg(long)]
    join: bool,
    /// Run a single node without storage: all orders are lost when it exits.
    #[arg(long)]
    memory: bool,
    /// Use TLS between the nodes, with the files that `certificates` created in this directory.
    #[arg(long, value_name = "DIR", conflicts_with = "memory")]
    tls: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Tool {
    #[command(flatten)]
    Operator(catga_cli::Command),
    /// Check whether a node can run on this machine: its variables, the limit of open files, the file system
    /// of its data, free space, the clock, the names of the members, and the destination of its log.
    ///
    /// Run it with the environment and the options of the node. The node may be running.
    Doctor {
        #[command(flatten)]
        layout: Layout,
        #[command(flatten)]
        output: Output,
    },
}

/// The default parent of the data directories.
const DEFAULT_DIR: &str = "data";

/// What the program does.
pub(crate) enum Task {
    Operate(Box<catga_cli::Command>),
    /// Checks whether this machine can run the task.
    Doctor(Box<Self>, Output),
    RunNode(NodeOptions),
    RunAll(Runner),
    Demo(Demo),
}

impl Options {
    /// Determines the task from the options and the settings. Exits if options conflict.
    ///
    /// # Errors
    /// When a setting is invalid, or the settings match no member.
    pub(crate) fn task(self) -> Result<Task, Box<dyn Error>> {
        match self.tool {
            Some(Tool::Operator(command)) => return Ok(Task::Operate(Box::new(command))),
            Some(Tool::Doctor { layout, output }) => {
                let task = Self { tool: None, layout, ..self }.task()?;
                return Ok(Task::Doctor(Box::new(task), output));
            }
            None => {}
        }
        let count = self.layout.nodes.parse().expect("clap accepts only numbers");
        let is_standalone = count == 1;
        let process = Environment::of_process();
        self.check_conflicts(is_standalone, &process)?;
        if self.demo {
            // The demo reads no file, whose `node.data_dir` may have real orders.
            let data_dir = process.path("DATA_DIR")?;
            if let Some(dir) = data_dir.as_ref().filter(|_| !is_standalone) {
                check_parent_dir(dir)?;
            }
            let (kills, orders) = (self.kills.into(), self.orders as usize);
            return Ok(Task::Demo(Demo { is_standalone, dir: data_dir, kills, orders }));
        }
        let with_parent = self.with_parent;
        // The port of a member is in its address.
        let default_port = is_standalone.then_some(self.layout.port);
        let settings = Box::new(Settings::read(with_parent, default_port)?);
        let variables = settings.variables().clone();
        self.check_conflicts(is_standalone, &variables)?;
        let node = variables.text("NODE_ID")?;
        let data_dir = variables.path("DATA_DIR")?;
        let dir = |node: &str| data_dir.clone().unwrap_or_else(|| default_dir(node));
        let default_node = node.clone().unwrap_or_else(|| "node1".to_owned());
        let addresses =
            if is_standalone { Vec::new() } else { variables.list("CLUSTER_MEMBERS")? };
        let are_local = addresses.is_empty();
        let members = match are_local {
            true => Members::local(self.layout.port, count),
            false => Members::parse(&addresses)?,
        };
        let port = variables.port()?;
        if self.layout.join {
            let (Some(node), Some(port)) = (node, port) else {
                let why = "--join adds a node to the members: set NODE_ID to a name that no member has, \
                           and PORT to the port of the new node";
                return Err(why.into());
            };
            let address = own_address(&variables, port, members.are_local())?;
            let mut member = members.joining_node(node, port, address);
            member.tls = self.layout.tls.clone();
            let (name, dir) = (member.name.clone(), self.data(dir(&member.name)));
            let storage = Storage::Cluster(member, dir);
            return Ok(Task::RunNode(NodeOptions { name, storage, with_parent, settings }));
        }
        // PORT is where the node listens. Behind another address, only its name identifies the member.
        let has_own_address = variables.is_set("CLUSTER_ADDRESS");
        let port = port.filter(|_| !has_own_address);
        let (name, storage) = match (is_standalone, port) {
            (true, _) if self.layout.memory => (default_node, Storage::Memory),
            (true, _) => {
                let dir = self.data(dir(&default_node));
                (default_node, Storage::Disk(dir))
            }
            (false, None) if node.is_none() && are_local && !has_own_address => {
                if variables.is_set("BIND") {
                    let why = "BIND is the address of one node, and without NODE_ID all nodes run on this \
                               machine, at 127.0.0.1: set NODE_ID to the node that this process runs, \
                               or unset BIND";
                    return Err(why.into());
                }
                let dir = data_dir.unwrap_or_else(|| DEFAULT_DIR.into());
                check_parent_dir(&dir)?;
                return Ok(Task::RunAll(Runner { members, dir, tls: self.layout.tls, settings }));
            }
            (false, port) => {
                let mut member = members.find(node.as_deref(), port)?;
                member.tls = self.layout.tls.clone();
                let dir = self.data(dir(&member.name));
                (member.name.clone(), Storage::Cluster(member, dir))
            }
        };
        Ok(Task::RunNode(NodeOptions { name, storage, with_parent, settings }))
    }

    /// Exits if options conflict with each other.
    ///
    /// # Errors
    /// When the environment conflicts with the options, or the directory of `--tls` does not exist.
    fn check_conflicts(&self, is_standalone: bool, variables: &Environment) -> Result<(), String> {
        let conflicts = [
            (
                is_standalone && self.layout.tls.is_some(),
                "--tls is for nodes with peers: omit --nodes 1",
            ),
            (
                is_standalone && self.layout.join,
                "--join is for nodes with peers: omit --nodes 1 or --memory",
            ),
            (!is_standalone && self.layout.memory, "--memory is for a single node: omit --nodes"),
        ];
        if let Some((_, why)) = conflicts.into_iter().find(|(is_conflict, _)| *is_conflict) {
            Self::command().error(ErrorKind::ArgumentConflict, why).exit();
        }
        let is_set = |name: &&str| is_standalone && variables.is_set(name);
        let set: Vec<_> = CLUSTER_VARIABLES.into_iter().filter(is_set).collect();
        if self.layout.memory && variables.is_set("ENGINE_VERSION_MAX") {
            return Err(
                "ENGINE_VERSION_MAX: a node without a data directory always uses the newest \
                        version: unset it, or omit --memory"
                    .to_owned(),
            );
        }
        if !set.is_empty() {
            return Err(format!(
                "{}: only nodes with peers use this, and a single node has none: unset it, or omit \
                 --nodes 1 or --memory",
                set.join(", ")
            ));
        }
        match &self.layout.tls {
            Some(dir) if !dir.is_dir() => Err(format!(
                "--tls: `{dir}` is not a directory: create certificates there with \
                 `order-cluster certificates {dir}`, or set the directory that has them",
                dir = dir.display()
            )),
            _ => Ok(()),
        }
    }

    fn data(&self, path: PathBuf) -> Data {
        Data { path, short_log: self.short_log }
    }
}

/// Checks that `dir` can hold the data directories of all nodes. In that of one node they would form a
/// new, empty cluster.
fn check_parent_dir(dir: &Path) -> Result<(), String> {
    let is_of_node = |dir: &Path| dir.join("identity").is_file();
    let why = if is_of_node(dir) && !is_of_node(&dir.join("node1")) {
        "has the data of one node, and a new cluster in it would have none of its orders: run that node \
         with --nodes 1, or with its NODE_ID if it has peers, or set DATA_DIR to another directory"
    } else if dir.is_symlink() && !dir.exists() {
        "is a symbolic link to a directory that does not exist: create or mount it"
    } else {
        return Ok(());
    };
    Err(format!("the data directory {} {why}", dir.display()))
}

fn default_dir(node: &str) -> PathBuf {
    directory_of(node, Path::new(DEFAULT_DIR))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_options_are_rejected() {
        Options::command().debug_assert();
        assert!(Options::try_parse_from(["order-cluster", "--kills", "2"]).is_err());
        assert!(Options::try_parse_from(["order-cluster", "--demo", "--kills", "2"]).is_ok());
        assert!(Options::try_parse_from(["order-cluster", "--demo", "--memory"]).is_err());
        assert!(Options::try_parse_from(["order-cluster", "--nodes", "2"]).is_err());
        assert!(Options::try_parse_from(["order-cluster", "--nodes", "5"]).is_ok());
        assert!(Options::try_parse_from(["order-cluster", "--port", "65534"]).is_err());
        assert!(Options::try_parse_from(["order-cluster", "verify", "data/node1"]).is_ok());
        assert!(Options::try_parse_from(["order-cluster", "doctor", "--nodes", "1"]).is_ok());
        assert!(Options::try_parse_from(["order-cluster", "--demo", "dump"]).is_err());
    }

    #[test]
    fn no_node_name_leaves_the_default_directory() {
        assert_eq!(default_dir("node1"), PathBuf::from("data/node1"));
        assert_eq!(default_dir("/etc"), PathBuf::from("data/_etc"));
        assert_eq!(default_dir(".."), PathBuf::from("data/__"));
    }
}
