//! The commands of an operator, with their arguments and help texts.

mod run;

use std::path::PathBuf;

use catga::Timestamp;
use catga::tools::Which;
use clap::{ArgMatches, FromArgMatches, Subcommand};

use crate::Output;
use crate::applications::{ExportsCommand, ImportsCommand};
use crate::call::{CallCommand, ContractCommand};
use crate::check::Check;
use crate::config::ConfigCommand;
use crate::enroll::Enroll;
use crate::events::EventsCommand;
use crate::history::HistoryCommand;
use crate::jobs::SendsCommand;
use crate::join_token::TokenCommand;
use crate::keys::KeysCommand;
use crate::letters::LettersCommand;
use crate::members::MembersCommand;
use crate::moment::moment;
use crate::node_name::node_name;
use crate::operator::{Paging, Target};
use crate::passes::{Link, PassesCommand};
use crate::people::PeopleCommand;
use crate::performance::PerformanceCommand;
use crate::sagas::SagasCommand;
use crate::schedules::SchedulesCommand;
use crate::subscribers::SubscribersCommand;

/// A command of an operator, which clap has parsed. A program uses it as its subcommand, or flattens it into its own.
#[derive(Debug)]
pub struct Command(Operation);

impl FromArgMatches for Command {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Operation::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl Subcommand for Command {
    fn augment_subcommands(program: clap::Command) -> clap::Command {
        Operation::augment_subcommands(program)
    }

    fn augment_subcommands_for_update(program: clap::Command) -> clap::Command {
        Operation::augment_subcommands_for_update(program)
    }

    fn has_subcommand(name: &str) -> bool {
        Operation::has_subcommand(name)
    }
}

/// The commands of an operator.
#[derive(Debug, Subcommand)]
enum Operation {
    /// List or change the members of a cluster.
    Members {
        /// The address of any node of the cluster. Of a list, the first that answers [env: CATGA_AT].
        #[arg(long, global = true, default_value_t = crate::node::default_at())]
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
        /// The address of the node. Of a list, the first that answers [env: CATGA_AT].
        #[arg(long, default_value_t = crate::node::default_at())]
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
    /// Count, list, retry and discard the dead letters of subscribers, bridges, tables and sends.
    Letters {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do; the default is to count the dead letters by source and cause.
        #[command(subcommand)]
        command: Option<LettersCommand>,
    },
    /// List, pause and resume subscribers, or hand over or remove one of a former release.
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
    /// Show, pause, resume, retry and discard the sends that have not run.
    Sends {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SendsCommand,
    },
    /// List, pause, resume and run schedules, or remove one of a former release.
    Schedules {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
        /// What to do.
        #[command(subcommand)]
        command: SchedulesCommand,
    },
    /// List the leases, each with the node that holds it and its fencing token. A singleton has the lease of its name.
    #[command(arg = clap::Arg::new("VERB").value_parser(["list"]).help("The default"))]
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
    /// List the applications that copy exported events, or remove one.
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
        /// The address of any node of the cluster; for `rotate`, of the leader. Of a list, the first that answers [env: CATGA_AT].
        #[arg(long, global = true, default_value_t = crate::node::default_at())]
        at: String,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
        /// What to do.
        #[command(subcommand)]
        command: PeopleCommand,
    },
    /// Back up the cluster into the BACKUP_DIR of a running node, or back up the directory of a stopped node.
    Backup {
        /// The address of the node that makes the backup. Of a list, the first that answers [env: CATGA_AT].
        #[arg(long, default_value_t = crate::node::default_at())]
        at: String,
        /// Back up this data directory of a stopped node instead, such as that of the only member that has survived.
        /// It stays unchanged, and may be read-only.
        #[arg(long, value_name = "DATA_DIR", requires = "into", conflicts_with = "at")]
        stopped: Option<PathBuf>,
        /// The directory of the backups, with --stopped.
        #[arg(long, value_name = "BACKUP_DIR", requires = "stopped")]
        into: Option<PathBuf>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// List the newest 20 backups in a directory or a bucket; with `-o json`, all of them.
    #[command(subcommands = [clap::Command::new("list").about("List the backups; the default")])]
    Backups {
        /// The directory, or `s3://BUCKET/PREFIX` [default: BACKUP_DIR].
        #[arg(global = true)]
        dir: Option<PathBuf>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Create the data directory of a new node from a backup.
    ///
    /// The node starts a new cluster, which other nodes join with empty directories.
    Restore {
        /// The directory of the backups, or `s3://BUCKET/PREFIX`.
        #[arg(value_name = "BACKUP_DIR")]
        from: PathBuf,
        /// The data directory of the new node, which must not have the data of a node.
        #[arg(long, value_name = "DATA_DIR")]
        into: PathBuf,
        /// The name of the new node, its NODE_ID.
        #[arg(long, value_parser = node_name)]
        name: String,
        /// The backup to restore: `latest`, or a number that `backups` shows. If several journals have made backups at
        /// the same time, only a number selects one.
        #[arg(long, default_value = "latest")]
        which: Which,
        /// Restore the newest backup from before this time, such as '2027-03-01 14:30 UTC' or '10m ago'. Nothing later
        /// than that backup is restored.
        #[arg(long, value_name = "TIME", value_parser = moment, conflicts_with = "which")]
        before: Option<Timestamp>,
        /// Restore the journal to the servers that the nodes' variables name, such as Nats__Url or
        /// Postgres__Connection, and Catga__App. This ends the current journal on those servers.
        /// With `nats`, Journal__In chooses the store, such as redis or mongodb.
        #[arg(long, value_parser = ["nats", "postgres"], ignore_case = true)]
        to: Option<String>,
        /// End this journal on the servers, although it runs or has commands that the backup lacks. Its nodes stop. The
        /// refusal without this option names the journal.
        #[arg(long, value_name = "JOURNAL", requires = "to", value_parser = crate::backups::journal_id)]
        replace: Option<u64>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Let the background work of a restored journal run.
    ///
    /// Its subscribers, outboxes, inboxes, jobs, schedules, sagas and singletons repeat what they did after the backup. Do not resume a copy for tests.
    Resume {
        /// The node to ask.
        #[command(flatten)]
        target: Target,
    },
    /// Verify all files of a stopped node's data directory, or of a backup directory, and report corrupt ones.
    Verify {
        /// The directory [default: DATA_DIR].
        dir: Option<PathBuf>,
        /// Verify only this backup: `latest`, or a number that `backups` shows.
        #[arg(long)]
        which: Option<Which>,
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
    /// Check before a deployment that this build starts on stored data, reads each event, and can run each open saga
    /// and job. If not, the exit code is 1.
    ///
    /// It works on a copy in the directory for temporary files (TMPDIR) or else in the data directory, and runs no
    /// handler, subscriber, job, bridge or import.
    Check(Box<Check>),
    /// Import and export events, check that this program can read them all, or take samples for its tests.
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
    /// Print the schema with which your own PostgreSQL database sends commands and runs steps once.
    Sql,
    /// Print a script that completes these commands in a shell.
    #[command(after_help = crate::completions::INSTALLING)]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}
