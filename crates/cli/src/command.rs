use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;

use catga::tools::Which;
use clap::Subcommand;

use crate::applications::{self, ExportsCommand, ImportsCommand};
use crate::call::{self, CallCommand, ContractCommand};
use crate::config::{self, ConfigCommand};
use crate::data_dir::{data_dir, data_dirs};
use crate::enroll::{self, Enroll};
use crate::events::{self, EventsCommand};
use crate::history::{self, HistoryCommand};
use crate::join_token::{self, TokenCommand};
use crate::keys::{self, KeysCommand};
use crate::letters::{self, LettersCommand};
use crate::members::{self, MembersCommand};
use crate::node_name::node_name;
use crate::operator::{Paging, Target};
use crate::passes::{self, Link, PassesCommand};
use crate::people::{self, PeopleCommand};
use crate::performance::{self, PerformanceCommand};
use crate::sagas::{self, SagasCommand};
use crate::schedules::{self, SchedulesCommand};
use crate::sends::{self, SendsCommand};
use crate::subscribers::{self, SubscribersCommand};
use crate::{Done, Output, Program, backups, certificates, inspect, leases, status};

/// The commands of an operator.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// List or change the members of a cluster.
    Members {
        /// The address of any node of the cluster.
        #[arg(long, global = true, default_value = "http://localhost:5001")]
        at: String,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do; the default is to list the members.
        #[command(subcommand)]
        command: Option<MembersCommand>,
    },
    /// Show the state of a node: its health, its role, its leader and its members.
    Status {
        /// The address of the node.
        #[arg(long, default_value = "http://localhost:5001")]
        at: String,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Print a link that opens the dashboard. It contains a new pass, which works at every node.
    Dashboard {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// The options of the link.
        #[command(flatten)]
        link: Link,
    },
    /// List or revoke the passes of the dashboard.
    Passes {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do; the default is to list the passes.
        #[command(subcommand)]
        command: Option<PassesCommand>,
    },
    /// Show, retry and discard the dead letters of a subscriber: the events that it could not process.
    Letters {
        /// The name of the subscriber.
        subscriber: String,
        /// The address of any node of the cluster.
        #[arg(long, global = true, default_value = "http://localhost:5001")]
        at: String,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do; the default is to count the dead letters by cause.
        #[command(subcommand)]
        command: Option<LettersCommand>,
    },
    /// List the subscribers, resume a paused one, or hand over or remove one of a former release.
    Subscribers {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SubscribersCommand,
    },
    /// Show, cancel and repair sagas, or check that this program can continue them.
    Sagas {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SagasCommand,
    },
    /// Show streams and their events, and what has caused an event.
    History {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: HistoryCommand,
    },
    /// Show, retry and discard the sends that have not run.
    Sends {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SendsCommand,
    },
    /// List the schedules, or remove one of a former release.
    Schedules {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SchedulesCommand,
    },
    /// List the leases, each with the node that holds it and its fencing token. A singleton has the lease of its name.
    Leases {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// The page.
        #[command(flatten)]
        paging: Paging,
    },
    /// Show advice, slow commands and hot streams, or record a profile.
    Performance {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// The subcommand.
        #[command(subcommand)]
        command: PerformanceCommand,
    },
    /// Show what an imported application has lost, resume its import, or hand a module over to it.
    Imports {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: ImportsCommand,
    },
    /// List the applications that copy exported events, or forget one.
    Exports {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: ExportsCommand,
    },
    /// Send a command or a query to the export of an application, and print the reply as JSON.
    ///
    /// It is sent once. If the outcome of a command is unknown, the error has the key with which to repeat it.
    Call(Box<CallCommand>),
    /// Show what an application exports.
    Contract {
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do.
        #[command(subcommand)]
        command: ContractCommand,
    },
    /// Erase the personal data of people.
    People {
        /// The address of any node of the cluster; for `rotate`, of the leader.
        #[arg(long, global = true, default_value = "http://localhost:5001")]
        at: String,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do.
        #[command(subcommand)]
        command: PeopleCommand,
    },
    /// Back up the cluster into the BACKUP_DIR of a running node.
    Backup {
        /// The address of the node that makes the backup. Any node can do it.
        #[arg(long, default_value = "http://localhost:5001")]
        at: String,
        /// Back up the last checkpoint in this data directory instead, for a stopped node whose journal is on servers.
        #[arg(long, value_name = "DATA_DIR", requires = "into", conflicts_with = "at")]
        stopped: Option<PathBuf>,
        /// The directory of the backups, with --stopped.
        #[arg(long, value_name = "BACKUP_DIR", requires = "stopped")]
        into: Option<PathBuf>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// List the backups in a directory.
    Backups {
        /// The directory [default: BACKUP_DIR].
        dir: Option<PathBuf>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Create the data directory of a new node from a backup.
    ///
    /// The node starts a new cluster, which other nodes join with empty directories.
    Restore {
        /// The directory of the backups.
        #[arg(value_name = "BACKUP_DIR")]
        from: PathBuf,
        /// The data directory of the new node, which must be empty or missing.
        #[arg(long, value_name = "DATA_DIR")]
        into: PathBuf,
        /// The name of the new node, its NODE_ID.
        #[arg(long, value_parser = node_name)]
        name: String,
        /// The backup to restore: `latest`, or a number that `backups` shows.
        #[arg(long, default_value = "latest")]
        which: Which,
        /// Restore the journal to the servers that the nodes' variables name, such as Nats__Url or
        /// Postgres__Connection, and Catga__App. This ends the current journal on those servers and stops its nodes.
        /// With `nats`, Journal__In chooses the store, such as redis or mongodb.
        #[arg(long, value_parser = ["nats", "postgres"], ignore_case = true)]
        to: Option<String>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Let the sagas, sends and schedules of a restored backup run.
    ///
    /// They repeat what they did after the backup. Do not resume a copy for tests.
    Resume {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
    },
    /// Verify all files of a stopped node's data directory, or of a backup directory, and report corrupt ones.
    Verify {
        /// The directory [default: DATA_DIR].
        dir: Option<PathBuf>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Print the journal of a stopped node as JSON, one line for each effect.
    Dump {
        /// The directory [default: DATA_DIR].
        dir: Option<PathBuf>,
    },
    /// Print the effects that a stopped node had read but its store has lost, one line of JSON for each.
    LostEntries {
        /// The directory of the node [default: DATA_DIR].
        dir: Option<PathBuf>,
    },
    /// Check that this program can read all recorded events, or take samples and streams for its tests.
    Events {
        /// What to do.
        #[command(subcommand)]
        command: EventsCommand,
    },
    /// Create a CA and node certificates to try out TLS, for development only.
    ///
    /// They are valid for 30 days. The key of the CA is deleted unless `--keep-ca-key` is set. In production,
    /// use certificates of your own CA.
    Certificates {
        /// The directory to create the files in. Existing files are not overwritten.
        #[arg(default_value = "certificates")]
        dir: PathBuf,
        /// Keep the key of the CA in the directory, so that nodes can sign certificates for join tokens.
        #[arg(long)]
        keep_ca_key: bool,
        /// The names of the nodes.
        #[arg(
            long = "name", value_name = "NAME", value_parser = node_name,
            default_values = ["node1", "node2", "node3", "node4", "node5"]
        )]
        names: Vec<String>,
    },
    /// Create join tokens, with which new nodes get their certificates.
    Token {
        /// What to do.
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Create API keys, with which callers authenticate.
    Keys {
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do.
        #[command(subcommand)]
        command: KeysCommand,
    },
    /// Get the certificate of a new node with a join token.
    ///
    /// If there is no response, repeat the command: it reuses the key of the node, for which the token stays
    /// valid.
    Enroll(Enroll),
    /// Show the settings of `catga.toml` and the environment.
    Config {
        /// What to do.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Print a script that completes these commands in a shell.
    #[command(after_help = crate::completions::INSTALLING)]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

impl Command {
    /// Runs the command for `program`. Errors are written to standard error.
    ///
    /// # Cancel safety
    /// After dropping the future, a node may or may not have executed the request.
    pub fn run(self, program: &Program) -> Pin<Box<dyn Future<Output = ExitCode> + '_>> {
        // Boxed, so that it is compiled once in this crate and not in each program.
        Box::pin(async move {
            let (output, done) = (self.output(), self.perform(program).await);
            if program.report(done, output) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        })
    }

    /// The format of the result, which an error has too.
    pub(crate) fn output(&self) -> Output {
        match self {
            Self::Members { output, .. }
            | Self::Status { output, .. }
            | Self::Letters { output, .. }
            | Self::People { output, .. }
            | Self::Backup { output, .. }
            | Self::Backups { output, .. }
            | Self::Restore { output, .. }
            | Self::Verify { output, .. }
            | Self::Keys { output, .. }
            | Self::Contract { output, .. }
            | Self::Config { command: ConfigCommand::Print { output } }
            | Self::Events {
                command: EventsCommand::Check { output, .. } | EventsCommand::Sample { output, .. },
            } => *output,
            Self::Sagas { target, .. }
            | Self::History { target, .. }
            | Self::Sends { target, .. }
            | Self::Schedules { target, .. }
            | Self::Leases { target, .. }
            | Self::Performance { target, .. }
            | Self::Dashboard { target, .. }
            | Self::Passes { target, .. }
            | Self::Subscribers { target, .. }
            | Self::Imports { target, .. }
            | Self::Exports { target, .. }
            | Self::Resume { target } => target.output,
            Self::Call(call) => call.output,
            Self::Events { command: EventsCommand::Export(export) } => export.target.output,
            Self::Dump { .. }
            | Self::LostEntries { .. }
            | Self::Certificates { .. }
            | Self::Token { .. }
            | Self::Enroll(_)
            | Self::Completions { .. } => Output::default(),
        }
    }

    pub(crate) async fn perform(self, program: &Program) -> Done {
        if !matches!(self, Self::Completions { .. }) {
            program.load_config()?;
        }
        match self {
            Self::Config { command } => config::run(program, command),
            Self::Members { at, output, command } => {
                let command = command.unwrap_or(MembersCommand::List);
                members::run(program, command, &at, &data_dirs()?, output).await
            }
            Self::Status { at, output } => status::show(&at, output).await,
            Self::Dashboard { target, link } => passes::print_link(program, link, &target).await,
            Self::Passes { target, command } => {
                passes::run(command.unwrap_or(PassesCommand::List), &target).await
            }
            Self::Letters { subscriber, at, output, command } => {
                let command = command.unwrap_or(LettersCommand::Causes);
                letters::run(&subscriber, command, &at, &data_dirs()?, output).await
            }
            Self::Subscribers { target, command } => subscribers::run(command, &target).await,
            Self::Sagas { target, command } => sagas::run(program, command, &target).await,
            Self::History { target, command } => history::run(command, &target).await,
            Self::Sends { target, command } => sends::run(command, &target).await,
            Self::Schedules { target, command } => schedules::run(command, &target).await,
            Self::Leases { target, paging } => leases::list(&paging, &target).await,
            Self::Performance { target, command } => performance::run(command, &target).await,
            Self::Imports { target, command } => {
                applications::imports(program, command, &target).await
            }
            Self::Exports { target, command } => applications::exports(command, &target).await,
            Self::Call(command) => call::run(*command).await,
            Self::Contract { output, command } => call::contract(command, output).await,
            Self::Resume { target } => backups::resume(&target).await,
            Self::People { at, output, command } => {
                people::run(command, &at, &data_dirs()?, output).await
            }
            Self::Backup { stopped: Some(dir), into: Some(into), output, .. } => {
                backups::make_of_stopped(&dir, &into, output).await
            }
            Self::Backup { at, output, .. } => backups::make(&at, &data_dirs()?, output).await,
            Self::Backups { dir, output } => {
                let dir =
                    dir.map_or_else(|| config::settings().backup.dir.get(), |dir| Ok(Some(dir)));
                let dir = dir?.ok_or("name the directory of the backups, or set BACKUP_DIR")?;
                backups::list(&dir, output)
            }
            Self::Restore { from, into, name, which, to, output } => {
                backups::restore(program, (&from, which), (&into, &name), to.as_deref(), output)
                    .await
            }
            Self::Verify { dir, output } => inspect::verify(&data_dir(dir)?, output),
            Self::Dump { dir } => inspect::dump(&data_dir(dir)?),
            Self::LostEntries { dir } => inspect::lost_entries(&data_dir(dir)?),
            Self::Events { command } => events::run(program, command).await,
            Self::Certificates { dir, keep_ca_key, names } => {
                certificates::make_for_development(program, &dir, &names, keep_ca_key)
            }
            Self::Token { command } => join_token::run(command, &data_dirs()?).await,
            Self::Keys { output, command } => keys::run(command, output),
            Self::Enroll(enroll) => enroll::run(program, enroll).await,
            Self::Completions { shell } => program.complete(shell),
        }
    }
}
