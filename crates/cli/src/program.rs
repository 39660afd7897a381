//! Describes a program to the commands, and runs them as a part of it.

use std::env;
use std::error::Error;
use std::io::{self, Write};
use std::path::Path;
use std::pin::Pin;
use std::process::{self, ExitCode};

use catga::backend::Backend;
use catga::tools::EventReaders;
use catga::{Builder, Layer};
use clap::{CommandFactory, Parser, Subcommand};

use crate::failure::CommandError;
use crate::program_builder::ProgramBuilder;
use crate::{Command, Done, Output, completions, doctor, parse_arguments};

/// The program whose nodes the commands manage.
#[derive(Clone, Debug)]
pub struct Program {
    /// The name by which users start it.
    pub(crate) name: String,
    pub(crate) cluster: Option<String>,
    pub(crate) readers: Option<EventReaders>,
    pub(crate) builder: Option<ProgramBuilder>,
    pub(crate) shards: Option<catga::applications::Shards>,
    pub(crate) loader: Option<catga::config::Loader>,
    command: clap::Command,
}

/// Manage the nodes of a Catga program: members, backups, certificates and data.
#[derive(Parser)]
#[command(name = "catga", version)]
struct Arguments {
    #[command(subcommand)]
    command: AnyCommand,
}

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process parses one")]
pub(crate) enum AnyCommand {
    #[command(flatten)]
    Operator(Command),
    /// Check whether a node can run on this machine: its variables, the limit of open files, the file system
    /// of its data, free space, the clock, the names of the members, and the destination of its log.
    ///
    /// Run it with the environment of the node. The node may be running.
    Doctor {
        #[command(flatten)]
        output: Output,
    },
}

impl Program {
    /// The program `name`, whose cluster has the id `cluster`.
    ///
    /// ```
    /// let program = catga_cli::Program::new("shop", "shop");
    /// ```
    pub fn new(name: impl Into<String>, cluster: impl Into<String>) -> Self {
        Self { name: name.into(), cluster: Some(cluster.into()), ..Self::from_env() }
    }

    /// The current program. The id of its cluster is `CLUSTER_ID` (`catga`), as for
    /// [`Cluster::from_env`](catga::Cluster::from_env).
    pub fn from_env() -> Self {
        let name = called_name().unwrap_or_else(|| "catga".to_owned());
        let command = Arguments::command();
        Self {
            name,
            cluster: None,
            readers: None,
            builder: None,
            shards: None,
            loader: None,
            command,
        }
    }

    /// Sets the types with which the program reads its events, for the command `events check`. Only its option
    /// `--without-ended` needs them in a program that [names its builder](Self::rehearsing), and `check` never does.
    ///
    /// ```no_run
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "account.opened", stream = Account, key = account)]
    /// # struct Opened { account: u32 }
    /// # #[derive(Clone, Default)]
    /// # struct Account;
    /// # #[aggregate(name = "account")]
    /// # impl Account { fn opened(&mut self, _event: &Opened) {} }
    /// use catga::tools::EventReaders;
    /// use catga_cli::Program;
    ///
    /// #[tokio::main]
    /// async fn main() -> catga::Result<()> {
    ///     let readers = EventReaders::new().aggregate::<Account>(); // and each other reader
    ///     Program::from_env().reading(readers).run_operator_command().await;
    ///     // Here the program starts its node.
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn reading(mut self, readers: EventReaders) -> Self {
        self.readers = Some(readers);
        self
    }

    /// Sets the builder with the program's services, for `check`, `events check` and `sagas check`. These commands
    /// replace the backend and the name of the builder. They construct the services, and run no step, send, schedule or
    /// subscriber. Without this, `check` runs the program again, without arguments, up to the start of its node.
    ///
    /// ```no_run
    /// fn builder() -> catga::Builder {
    ///     catga::Catga::builder() // with each service
    /// }
    ///
    /// #[tokio::main]
    /// async fn main() -> catga::Result<()> {
    ///     catga_cli::Program::from_env().rehearsing(builder).run_operator_command().await;
    ///     let node = builder().start().await?;
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn rehearsing<B: Backend, E: Layer, H: Layer>(
        mut self,
        builder: impl Fn() -> Builder<B, E, H> + Send + Sync + 'static,
    ) -> Self {
        self.builder = Some(ProgramBuilder::new(builder));
        self
    }

    /// Sets the shards among which `events export-lines --for-shard` divides the events. The nodes need not run as
    /// these shards yet. `events check` lists the streams that they would refuse.
    #[must_use]
    pub fn sharded(mut self, shards: catga::applications::Shards) -> Self {
        self.shards = Some(shards);
        self
    }

    /// Sets the clap command whose arguments `completions` completes. Defaults to the operator commands only.
    #[must_use]
    pub fn completing(mut self, command: clap::Command) -> Self {
        self.command = command;
        self
    }

    /// The id of the cluster.
    pub(crate) fn cluster(&self) -> Result<String, catga::VariableError> {
        if let Some(cluster) = &self.cluster {
            return Ok(cluster.clone());
        }
        crate::config::settings().cluster.id.or_built_in()
    }

    /// The command that starts a node, for examples. The binary `catga` cannot start one.
    pub(crate) fn start_command(&self) -> &str {
        if self.name == "catga" { "YOUR-PROGRAM" } else { &self.name }
    }

    /// The error of a command that needs `what`, which only the builder of the program knows.
    pub(crate) fn advice_to_check(&self, what: &str) -> String {
        let name = &self.name;
        let program = if name == "catga" { " -- YOUR-PROGRAM" } else { "" };
        format!(
            "`{name}` does not know {what}: run `{name} check BACKUP_DIR{program}`, which includes this check"
        )
    }

    /// Runs the command in the arguments of the process.
    ///
    /// # Cancel safety
    /// After dropping the future, a node may or may not have executed the request.
    pub async fn run(&self) -> ExitCode {
        if self.perform().await { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Does the same as the function [`run_operator_command`], for this program.
    ///
    /// # Cancel safety
    /// The same as for [`run`](Self::run).
    pub async fn run_operator_command(&self) {
        catga_http::offer_commands_as(&self.name);
        let Some(first) = env::args_os().nth(1) else { return };
        let names_command = |command: &clap::Command| command.get_name() == first;
        if first == "help" || Arguments::command().get_subcommands().any(names_command) {
            let succeeded = self.perform().await;
            process::exit(i32::from(!succeeded));
        }
    }

    fn perform(&self) -> Pin<Box<dyn Future<Output = bool> + '_>> {
        self.perform_parsed(parse_arguments::<Arguments>().command)
    }

    pub(crate) fn perform_parsed(
        &self,
        command: AnyCommand,
    ) -> Pin<Box<dyn Future<Output = bool> + '_>> {
        // Boxed, so that it is compiled once in this crate and not in each program.
        Box::pin(async move {
            let (output, done) = match command {
                AnyCommand::Operator(command) => (command.output(), command.perform(self).await),
                AnyCommand::Doctor { output } => match self.load_config() {
                    Ok(()) => (output, doctor::examine(output).await),
                    Err(error) => (output, Err(error.into())),
                },
            };
            self.report(done, output)
        })
    }

    /// Writes any error to standard error. Returns true if the command has succeeded.
    pub(crate) fn report(&self, done: Done, output: Output) -> bool {
        done.unwrap_or_else(|error| {
            // The reader of standard output, such as `head`, has closed the pipe.
            if is_broken_pipe(&*error) {
                return true;
            }
            CommandError::of(&*error).write(output);
            false
        })
    }

    /// Writes the completions of `shell` to standard output.
    pub(crate) fn complete(&self, shell: clap_complete::Shell) -> Done {
        let name = called_name().unwrap_or_else(|| self.name.clone());
        let script = completions::script(shell, self.command.clone(), &name);
        io::stdout().write_all(script.as_bytes())?;
        Ok(true)
    }
}

/// The name by which this process was started, which may be that of a link.
fn called_name() -> Option<String> {
    let path = env::args_os().next()?;
    Some(Path::new(&path).file_name()?.to_string_lossy().into_owned())
}

fn is_broken_pipe(error: &(dyn Error + 'static)) -> bool {
    let error = match error.downcast_ref::<catga::Error>() {
        Some(error) => error.io(),
        None => error.downcast_ref::<io::Error>(),
    };
    error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Runs the operator command in the first argument of the process, and exits. Returns at once if the first
/// argument is not such a command.
///
/// ```no_run
/// # async fn example() {
/// catga_cli::run_operator_command().await;
/// # }
/// ```
///
/// # Cancel safety
/// The same as for [`Program::run`].
pub async fn run_operator_command() {
    Program::from_env().run_operator_command().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_fit_together() {
        Arguments::command().debug_assert();
        for line in [
            "members",
            "members -o json",
            "members --at http://localhost:5002 remove node1",
            "members remove node1 --at http://localhost:5002 --output json",
            "status --at localhost:5001",
            "doctor -o json",
            "check backups --which 7 -o json",
            "check --url localhost:5001 -- shop --port 7",
            "events check data -o json",
            "events sample --into tests/events --which 7",
            "completions bash",
        ] {
            let words = std::iter::once("catga").chain(line.split(' '));
            assert!(Arguments::try_parse_from(words).is_ok(), "{line}");
        }
    }
}
