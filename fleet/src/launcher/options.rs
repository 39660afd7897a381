//! The arguments of a program, and the task that they and the variables describe.

use std::error::Error;
use std::path::{Path, PathBuf};

use catga::Environment;
use catga_cli::{Output, directory_of};
use clap::error::ErrorKind;
use clap::{Args, Subcommand};

use super::members::{Members, own_address};
use super::node::{Data, NodeOptions, Storage};
use super::runner::Runner;
use super::settings::{self, Settings};
use super::{Application, on_servers};

/// The environment variables, for `--help`.
pub(super) const VARIABLES: &str = include_str!("variables.txt").trim_ascii_end();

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

/// Runs the service as a cluster or as a single node.
///
/// By default it runs a cluster of three processes: acknowledged commands are on the disks of at least two
/// of them, and any one may fail. With NODE_ID or PORT it runs one of these nodes, and with --nodes 1 a
/// single node without a cluster. The API is documented at /swagger-ui.
#[derive(Args)]
#[command(after_help = VARIABLES, args_conflicts_with_subcommands = true)]
// clap names a group after its struct, which could collide with the program's own `Options`.
#[group(skip)]
pub(super) struct Options {
    #[command(subcommand)]
    tool: Option<Tool>,
    #[command(flatten)]
    layout: Layout,
    /// Exit when standard input closes, so that the node does not outlive its parent.
    #[arg(long, hide = true)]
    pub(super) with_parent: bool,
    /// Keep a short log, so that a node that was down needs a snapshot.
    #[arg(long, hide = true)]
    short_log: bool,
}

// The nodes of the cluster, and how this one runs. Not a doc comment: clap would use it as the help text of the
// program.
#[derive(Args)]
#[group(skip)]
pub(super) struct Layout {
    /// The number of nodes; 1 runs without a cluster.
    #[arg(
        long, default_value = "3", default_value_if("memory", "true", "1"),
        value_parser = ["1", "3", "5"]
    )]
    nodes: String,
    /// The port of the first node; the others use the ports after it.
    #[arg(long, default_value_t = 5001, value_parser = clap::value_parser!(u16).range(1..=65531))]
    pub(super) port: u16,
    /// Join an existing cluster as an additional node with the name NODE_ID, on PORT. It is a learner until
    /// it is promoted.
    #[arg(long)]
    join: bool,
    /// Run a single node without storage: all data is lost when it exits.
    #[arg(long)]
    memory: bool,
    /// Use TLS between the nodes, with the files that `certificates` created in this directory.
    #[arg(long, value_name = "DIR", conflicts_with = "memory")]
    pub(super) tls: Option<PathBuf>,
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

/// What the program does.
pub(super) enum Task {
    Operate(Box<catga_cli::Command>),
    /// Checks whether this machine can run the task.
    Doctor(Box<Self>, Output),
    RunNode(NodeOptions),
    RunAll(Runner),
}

impl Layout {
    pub(super) fn count(&self) -> u16 {
        self.nodes.parse().expect("clap accepts only numbers")
    }
}

impl Options {
    /// Returns the arguments of the program `name`: these options, and those that `add_own` adds.
    ///
    /// # Errors
    /// When an option or a command of the program has a name that the launcher reserves.
    pub(super) fn command_with(
        name: &'static str,
        add_own: fn(clap::Command) -> clap::Command,
    ) -> Result<clap::Command, String> {
        let reserved = Self::augment_args(clap::Command::new(name));
        let command = add_own(reserved.clone());
        for option in reserved.get_arguments() {
            let Some(long) = option.get_long() else { continue };
            let is_same = |other: &&clap::Arg| {
                other.get_id() == option.get_id()
                    || other.get_long() == Some(long)
                    || other.get_all_aliases().is_some_and(|aliases| aliases.contains(&long))
            };
            if command.get_arguments().filter(is_same).count() > 1 {
                return Err(format!(
                    "{name} cannot have an option `{long}` of its own: the launcher has `--{long}`; rename the field and \
                     the option"
                ));
            }
        }
        for tool in reserved.get_subcommands().map(clap::Command::get_name) {
            if command.get_subcommands().filter(|other| other.get_name() == tool).count() > 1 {
                return Err(format!(
                    "{name} cannot have a command `{tool}` of its own: the launcher has one; rename it"
                ));
            }
        }
        Ok(command)
    }

    /// True if the arguments name `doctor` or a command for operators.
    pub(super) const fn has_tool(&self) -> bool {
        self.tool.is_some()
    }

    /// The command for operators, if the arguments name one.
    pub(super) const fn command(&self) -> Option<&catga_cli::Command> {
        if let Some(Tool::Operator(command)) = &self.tool { Some(command) } else { None }
    }

    /// The layout of the nodes that run, or that `doctor` checks.
    pub(super) const fn layout_mut(&mut self) -> &mut Layout {
        if let Some(Tool::Doctor { layout, .. }) = &mut self.tool {
            layout
        } else {
            &mut self.layout
        }
    }

    /// Determines the task from the options and the settings. Exits if options conflict.
    ///
    /// # Errors
    /// When a setting is invalid, or the settings match no member.
    pub(super) fn task(self, application: &Application) -> Result<Task, Box<dyn Error>> {
        match self.tool {
            Some(Tool::Operator(command)) => return Ok(Task::Operate(Box::new(command))),
            Some(Tool::Doctor { layout, output }) => {
                let task = Self { tool: None, layout, ..self }.task(application)?;
                return Ok(Task::Doctor(Box::new(task), output));
            }
            None => {}
        }
        let count = self.layout.count();
        let is_standalone = count == 1;
        self.check_conflicts(application)?;
        let with_parent = self.with_parent;
        // The port of a member is in its address.
        let default_port = is_standalone.then_some(self.layout.port);
        let settings = Box::new(Settings::read(application, with_parent, default_port)?);
        let given = settings.config.framework().clone();
        if given.journal.r#in.is_set() {
            return self.task_on_servers(application, settings);
        }
        self.check_variables(settings.variables())?;
        let node = given.node.name.get()?;
        let data_dir = given.node.data_dir.get()?;
        let dir = |node: &str| {
            data_dir.clone().unwrap_or_else(|| directory_of(node, &application.default_dir))
        };
        let default_node = node.clone().unwrap_or_else(|| "node1".to_owned());
        let addresses = given.cluster.members.get()?.unwrap_or_default();
        let are_local = addresses.is_empty();
        let members = if are_local {
            Members::local(self.layout.port, count)
        } else {
            Members::parse(&addresses)?
        };
        let port = given.http.port.get()?;
        if self.layout.join {
            let (Some(node), Some(port)) = (node, port) else {
                let why = "--join adds a node to the members: set NODE_ID to a name that no member has, \
                           and PORT to the port of the new node";
                return Err(why.into());
            };
            let address = own_address(&given, port, members.are_local())?;
            let mut member = members.joining_node(node, port, address);
            member.tls = self.layout.tls.clone();
            let name = member.name.clone();
            let dir = self.data(dir(&member.name));
            let storage = Storage::Cluster(member, dir);
            return Ok(Task::RunNode(NodeOptions { name, storage, with_parent, settings }));
        }
        // PORT is the listening port. With CLUSTER_ADDRESS it may differ from the member's port, so only the name is
        // matched.
        let has_own_address = given.cluster.address.is_set();
        let port = if has_own_address { None } else { port };
        let (name, storage) = match (is_standalone, port) {
            (true, _) if self.layout.memory => (default_node, Storage::Memory),
            (true, _) => {
                let dir = self.data(dir(&default_node));
                (default_node, Storage::Disk(dir))
            }
            (false, None) if node.is_none() && are_local && !has_own_address => {
                if given.http.bind.is_set() {
                    let why = "BIND is the address of one node, and without NODE_ID all nodes run on this \
                               machine, at 127.0.0.1: set NODE_ID to the node that this process runs, \
                               or unset BIND";
                    return Err(why.into());
                }
                let dir = data_dir.unwrap_or_else(|| application.default_dir.clone());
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

    /// Determines the task of a program with `journal.in`. Its nodes may have any names and ports.
    fn task_on_servers(
        &self,
        application: &Application,
        settings: Box<Settings>,
    ) -> Result<Task, Box<dyn Error>> {
        let given = settings.config.framework().clone();
        let conflicts = [
            (self.layout.memory, "--memory stores nothing: omit one of them"),
            (self.layout.join, "each node joins by itself: omit --join"),
            (
                self.layout.tls.is_some(),
                "--tls is for a Raft cluster: set CLUSTER_TLS_CA or Nats__TlsCa instead",
            ),
            (
                given.cluster.members.is_set(),
                "CLUSTER_MEMBERS is for a Raft cluster: unset one of them",
            ),
        ];
        if let Some((_, why)) = conflicts.into_iter().find(|(is_conflict, _)| *is_conflict) {
            return Err(format!(
                "`journal.in` (Journal__In) puts the journal on servers, and {why}"
            )
            .into());
        }
        let node = given.node.name.get()?;
        let data_dir = given.node.data_dir.get()?;
        let parent = data_dir.clone().unwrap_or_else(|| application.default_dir.clone());
        let members = Members::local(self.layout.port, self.layout.count());
        // With `--nodes 1`, the settings have a port.
        let of_one =
            [&*given.node.name, &*given.http.port, &*given.http.bind, &*given.cluster.address];
        if !of_one.iter().any(|setting| setting.is_set()) {
            on_servers::find(application, &settings.config, &parent, &parent)?;
            check_parent_dir(&parent)?;
            return Ok(Task::RunAll(Runner { members, dir: parent, tls: None, settings }));
        }
        // `node2` has the same port and directory as in a Raft cluster on this machine.
        let member = members.find(node.as_deref(), given.http.port.get()?).ok();
        let port = member.as_ref().map_or(self.layout.port, |member| member.port);
        let node = node.or(member.map(|member| member.name));
        let dir = data_dir.unwrap_or_else(|| {
            directory_of(node.as_deref().unwrap_or("node1"), &application.default_dir)
        });
        let settings = Box::new(Settings::read(application, self.with_parent, Some(port))?);
        let (servers, name) = on_servers::find(application, &settings.config, &dir, &parent)?;
        if !is_of_node(&dir) && is_of_node(&dir.join("node1")) {
            return Err(format!(
                "{} holds the data directories of several nodes: set DATA_DIR to that of one",
                dir.display()
            )
            .into());
        }
        let storage = Storage::Servers(Box::new(servers), self.data(dir));
        Ok(Task::RunNode(NodeOptions { name, storage, with_parent: self.with_parent, settings }))
    }

    /// Returns the number of nodes and `DATA_DIR`, without reading a file. Exits if options conflict.
    ///
    /// # Errors
    /// When the environment conflicts with the options, or the directory cannot hold the nodes.
    pub(super) fn nodes_and_dir(
        &self,
        application: &Application,
    ) -> Result<(usize, Option<PathBuf>), Box<dyn Error>> {
        self.check_conflicts(application)?;
        // The nodes of the task report invalid variables.
        let loader = application.loader.clone().without_sections().text("");
        let config = settings::load(application, &loader, application.variables(false)).config;
        let variables =
            config.map_or_else(|_| Environment::of_process(), |config| config.variables().clone());
        self.check_variables(&variables)?;
        let given = catga::config::SETTINGS.read(&variables);
        if given.journal.r#in.is_set() {
            let why =
                "this task starts nodes of its own, which would write to that journal: unset it";
            return Err(given.journal.r#in.error(why).into());
        }
        let dir = given.node.data_dir.get()?;
        if let Some(dir) = &dir
            && self.layout.count() > 1
        {
            check_parent_dir(dir)?;
        }
        Ok((self.layout.count().into(), dir))
    }

    /// Exits if options conflict with each other.
    ///
    /// # Errors
    /// When the directory of `--tls` does not exist.
    fn check_conflicts(&self, application: &Application) -> Result<(), String> {
        let is_standalone = self.layout.count() == 1;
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
            application.command.clone().error(ErrorKind::ArgumentConflict, why).exit();
        }
        match &self.layout.tls {
            Some(dir) if !dir.is_dir() => Err(format!(
                "--tls: `{dir}` is not a directory: create certificates there with \
                 `{name} certificates {dir}`, or set the directory that has them",
                name = application.name(),
                dir = dir.display()
            )),
            _ => Ok(()),
        }
    }

    /// Fails if a single node with a journal of its own cannot apply one of the `variables`.
    fn check_variables(&self, variables: &Environment) -> Result<(), String> {
        let is_set = |name: &&str| self.layout.count() == 1 && variables.is_set(name);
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
                "{}: only nodes with peers use this, and a single node has none: remove it from the \
                 environment and the file of settings, or omit --nodes 1 or --memory",
                set.join(", ")
            ));
        }
        Ok(())
    }

    fn data(&self, path: PathBuf) -> Data {
        Data { path, short_log: self.short_log }
    }
}

/// Checks that `dir` can hold the data directories of all nodes. Inside the data directory of one node, they would
/// form a new, empty cluster.
fn check_parent_dir(dir: &Path) -> Result<(), String> {
    let why = if is_of_node(dir) && !is_of_node(&dir.join("node1")) {
        "has the data of one node, and a new cluster in it would have none of its data: run that node \
         with --nodes 1, or with its NODE_ID if it has peers, or set DATA_DIR to another directory"
    } else if dir.is_symlink() && !dir.exists() {
        "is a symbolic link to a directory that does not exist: create or mount it"
    } else {
        return Ok(());
    };
    Err(format!("the data directory {} {why}", dir.display()))
}

pub(super) fn is_of_node(dir: &Path) -> bool {
    dir.join("identity").is_file()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_options_are_rejected() {
        let command = || Options::augment_args(clap::Command::new("shop"));
        command().debug_assert();
        for (line, is_valid) in [
            ("shop --nodes 2", false),
            ("shop --nodes 5", true),
            ("shop --port 65534", false),
            ("shop verify data/node1", true),
            ("shop doctor --nodes 1", true),
            ("shop --memory dump", false),
        ] {
            assert_eq!(command().try_get_matches_from(line.split(' ')).is_ok(), is_valid, "{line}");
        }
    }

    #[test]
    fn no_node_name_leaves_the_default_directory() {
        let default_dir = |node| directory_of(node, Path::new("data"));
        assert_eq!(default_dir("node1"), PathBuf::from("data/node1"));
        assert_eq!(default_dir("/etc"), PathBuf::from("data/_etc"));
        assert_eq!(default_dir(".."), PathBuf::from("data/__"));
    }
}
