//! The `main` of a program. Its arguments and settings go in, and select one task: a node, all nodes on this machine,
//! `doctor`, or a command for operators.

#[cfg(test)]
mod deployments;
mod doctor;
mod members;
mod node;
mod on_servers;
mod options;
mod runner;
mod settings;
mod setup;
mod shards;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::error::Error;
use std::ffi::OsString;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use catga::config::Loader;
use catga::tools::EventReaders;
use catga::{Builder, Catga, Cluster, Config, Environment, Routes};
use catga_cli::{Command, Program, parse_matches};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, FromArgMatches};

use self::options::{Options, Task};
pub use self::runner::LocalCluster;
use self::setup::{AfterSetup, Setup};
pub use self::shards::{Shard, Sharding};
use crate::finish;

type Outcome = Result<ExitCode, Box<dyn Error>>;

type RunSharded = Box<dyn FnOnce(Options, Application) -> Pin<Box<dyn Future<Output = Outcome>>>>;

/// Starts a program according to its arguments and variables: one node, all nodes of a cluster on this machine,
/// `doctor`, or an operator command. `--help` lists the options and the variables.
///
/// ```no_run
/// use catga::Routes;
/// use catga_fleet::Launcher;
///
/// fn main() -> std::process::ExitCode {
///     Launcher::parse("shop", "shop")
///         .services(|builder| builder) // with each service
///         .routes(|| Routes::new("Shop")) // with each route
///         .run()
/// }
/// ```
#[must_use = "only `run` starts the program"]
pub struct Launcher {
    options: Options,
    application: Application,
    /// Only a program with shards links their code.
    run_sharded: Option<RunSharded>,
}

/// The program's configuration of the launcher.
struct Application {
    /// The program's name and all of its arguments.
    command: clap::Command,
    cluster_id: &'static str,
    loader: Loader,
    /// Variables that replace those of the process.
    overrides: Vec<(String, OsString)>,
    /// The parent of the data directories without `DATA_DIR`.
    default_dir: PathBuf,
    /// None once it has run.
    setup: RefCell<Option<Setup>>,
    after_setup: Option<AfterSetup>,
    services: Arc<dyn Fn(Builder) -> Builder + Send + Sync>,
    routes: Box<dyn Fn() -> Routes>,
    routes_of_callers: Option<Box<dyn Fn() -> Routes>>,
    cluster: Box<dyn Fn(Cluster) -> Cluster>,
    local_cluster: Box<dyn Fn(Cluster) -> Cluster>,
    readers: Option<EventReaders>,
    /// The shards of a sharded program, for the number in `--shards`.
    shards: Option<catga::applications::Shards>,
    /// The paths of the rejected settings, each with the reason.
    refused: Vec<(&'static str, String)>,
    title: &'static str,
    welcome: Box<dyn Fn(&LocalCluster) -> String>,
}

impl Launcher {
    /// Parses the arguments of the program `name`, whose cluster has the id `cluster_id`. Exits after `--help`, and
    /// if the arguments are invalid. With `journal.in`, that id is also the default name of the application on its servers.
    pub fn parse(name: &'static str, cluster_id: &'static str) -> Self {
        Self::parse_command(name, cluster_id, |command| command).0
    }

    /// Does the same as [`parse`](Self::parse), and returns the program's own options too. Their doc comment is the
    /// description in `--help`. They cannot be required, since the commands for operators do not take them. A
    /// process that runs all nodes passes its arguments to each.
    ///
    /// The names `nodes`, `port`, `join`, `memory`, `tls`, `with-parent` and `short-log` are reserved, and so are the
    /// names of the commands. A program that uses one exits with an error.
    ///
    /// ```no_run
    /// /// The shop.
    /// #[derive(clap::Args)]
    /// #[command(version)]
    /// struct Options {
    ///     /// The address of the bank.
    ///     #[arg(long, default_value = "http://localhost:6001")]
    ///     bank: String,
    /// }
    ///
    /// let (launcher, options) = catga_fleet::Launcher::parse_with::<Options>("shop", "shop");
    /// ```
    pub fn parse_with<O: Args>(name: &'static str, cluster_id: &'static str) -> (Self, O) {
        let (launcher, matches) = Self::parse_command(name, cluster_id, O::augment_args);
        (launcher, O::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
    }

    fn parse_command(
        name: &'static str,
        cluster_id: &'static str,
        add_own: fn(clap::Command) -> clap::Command,
    ) -> (Self, ArgMatches) {
        let command = Options::command_with(name, add_own).unwrap_or_else(|why| {
            clap::Error::raw(ErrorKind::ArgumentConflict, format!("{why}\n")).exit()
        });
        let matches = parse_matches(command.clone());
        (Self::from_matches(name, cluster_id, command, &matches), matches)
    }

    fn from_matches(
        name: &'static str,
        cluster_id: &'static str,
        command: clap::Command,
        matches: &ArgMatches,
    ) -> Self {
        let options = Options::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
        let application = Application {
            command,
            cluster_id,
            loader: Config::loader(),
            overrides: Vec::new(),
            default_dir: "data".into(),
            setup: RefCell::default(),
            after_setup: None,
            services: Arc::new(|builder| builder),
            routes: Box::new(move || Routes::new(name)),
            routes_of_callers: None,
            cluster: Box::new(|cluster| cluster),
            local_cluster: Box::new(|cluster| cluster),
            readers: None,
            shards: None,
            refused: Vec::new(),
            title: name,
            welcome: Box::new(|_| String::new()),
        };
        Self { options, application, run_sharded: None }
    }

    /// Sets the function that adds the services, subscribers, schedules and limits, for a node and for
    /// `check`. Layers go into a [module](Builder::module). The launcher chooses the name and the backend.
    pub fn services(mut self, add: impl Fn(Builder) -> Builder + Send + Sync + 'static) -> Self {
        self.application.services = Arc::new(add);
        self
    }

    /// Sets the loader of the settings, with the [sections](Loader::section) and the [variables](Loader::own_variables)
    /// of the program. They are checked before any node starts, and [`setup`](Self::setup) reads them.
    pub fn configured(mut self, loader: Loader) -> Self {
        self.application.loader = loader;
        self
    }

    /// Sets the routes that each node serves.
    pub fn routes(mut self, routes: impl Fn() -> Routes + 'static) -> Self {
        self.application.routes = Box::new(routes);
        self
    }

    /// Sets the routes that replace [the default routes](Self::routes) if the settings have tokens or API keys.
    pub fn routes_of_callers(mut self, routes: impl Fn() -> Routes + 'static) -> Self {
        self.application.routes_of_callers = Some(Box::new(routes));
        self
    }

    /// Sets the function that changes the options of a member, such as its timeouts. Settings override them.
    pub fn cluster(mut self, change: impl Fn(Cluster) -> Cluster + 'static) -> Self {
        self.application.cluster = Box::new(change);
        self
    }

    /// Sets a function that follows that of [`cluster`](Self::cluster) if all members are at `localhost` and
    /// `CLUSTER_ADDRESS` is unset. It may set timeouts that would be too short for a network.
    pub fn local_cluster(mut self, change: impl Fn(Cluster) -> Cluster + 'static) -> Self {
        self.application.local_cluster = Box::new(change);
        self
    }

    /// Sets the types with which `events check` reads events, as [`Program::reading`] does. Only its option
    /// `--without-ended` needs them.
    pub fn reading(mut self, readers: EventReaders) -> Self {
        self.application.readers = Some(readers);
        self
    }

    /// Rejects the setting at `path`, such as `http.tokens.tenant_claim`, with the reason `why`. Another `cluster.id`
    /// than that of the program is rejected too, but a Raft cluster only warns of the variable `CLUSTER_ID`.
    pub fn refusing(mut self, path: &'static str, why: &str) -> Self {
        self.application.refused.push((path, why.to_owned()));
        self
    }

    /// Customizes the message printed once all nodes on this machine are ready: `title` replaces the program's name,
    /// and `text` follows the list of nodes, for example with requests to try.
    pub fn welcome(
        mut self,
        title: &'static str,
        text: impl Fn(&LocalCluster) -> String + 'static,
    ) -> Self {
        self.application.title = title;
        self.application.welcome = Box::new(text);
        self
    }

    /// Runs the task that the arguments select, on a new runtime. Writes any error to standard error.
    ///
    /// # Panics
    /// If it is called in a runtime of tokio.
    pub fn run(self) -> ExitCode {
        let Self { options, application, run_sharded } = self;
        catga::http::offer_commands_as(application.name());
        block_on(match run_sharded {
            Some(run) => run(options, application),
            None => Box::pin(async move { application.perform(options.task(&application)?).await }),
        })
    }

    /// Checks the options, and runs `task` in place of the nodes, such as a test that starts processes of its own.
    /// The task gets the number of `--nodes` and `DATA_DIR`. No settings file is read, since its data directory may
    /// have real data, and `Journal__In` is an error. `doctor` and the operator commands run as with
    /// [`run`](Self::run), without the task.
    ///
    /// ```no_run
    /// catga_fleet::Launcher::parse("shop", "shop").run_instead(async |nodes, dir| {
    ///     println!("{nodes} nodes in {dir:?}");
    ///     Ok(std::process::ExitCode::SUCCESS)
    /// });
    /// ```
    ///
    /// # Panics
    /// If it is called in a runtime of tokio.
    pub fn run_instead(
        self,
        task: impl AsyncFnOnce(usize, Option<PathBuf>) -> Result<ExitCode, Box<dyn Error>>,
    ) -> ExitCode {
        if self.options.has_tool() {
            return self.run();
        }
        block_on(Box::pin(async move {
            let (nodes, dir) = self.options.nodes_and_dir(&self.application)?;
            task(nodes, dir).await
        }))
    }
}

impl fmt::Debug for Launcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Launcher").field("name", &self.application.name()).finish_non_exhaustive()
    }
}

impl Application {
    fn name(&self) -> &str {
        self.command.get_name()
    }

    /// The variables of this process, as [`own_variables`](settings::own_variables) leaves them.
    fn variables(&self, has_parent: bool) -> Vec<(String, OsString)> {
        let all =
            std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value));
        settings::own_variables(all.chain(self.overrides.clone()).collect(), has_parent)
    }

    async fn perform(&self, task: Task) -> Outcome {
        match task {
            Task::Operate(command) => {
                let mut program = self.program(&command)?;
                if command.needs_services()
                    || (command.needs_event_types() && self.readers.is_none())
                {
                    program = setup::for_rehearsal(self, program).await?;
                }
                Ok(command.run(&program).await)
            }
            Task::Doctor(task, output) => Box::pin(doctor::run(self, *task, output)).await,
            Task::RunNode(options) => Box::pin(node::serve(self, options)).await,
            Task::RunAll(runner) => runner::run(self, runner).await,
        }
    }

    /// Describes the program for an operator command.
    fn program(&self, command: &Command) -> Result<Program, Box<dyn Error>> {
        let services = Arc::clone(&self.services);
        let program = Program::new(self.name(), self.cluster_id)
            .completing(self.command.clone())
            .rehearsing(move || services(Catga::builder()));
        // `restore --to` must use the application of the nodes. Invalid settings fail only the commands that read them.
        let loader = self.loader.clone().allow_other_sections().set("app", self.cluster_id);
        let loader = if command.shows_settings() {
            let read = settings::load(self, &loader, self.variables(false));
            if let Ok(config) = &read.config {
                settings::check_refused(self, config)?;
            }
            Some(read.loader)
        } else {
            // An operator need not have the settings of the program, such as the password of its database.
            let read = settings::load(self, &loader.without_sections(), self.variables(false));
            read.config.is_ok().then_some(read.loader)
        };
        let program = loader.into_iter().fold(program, Program::configured);
        let program = self.shards.clone().into_iter().fold(program, Program::sharded);
        Ok(self.readers.clone().into_iter().fold(program, Program::reading))
    }
}

/// Runs `main` on a runtime like that of `#[tokio::main]`. The macro would panic on a blank TOKIO_WORKER_THREADS.
fn block_on(main: Pin<Box<dyn Future<Output = Outcome> + '_>>) -> ExitCode {
    let run = || -> Outcome {
        let variables = Environment::of_process();
        // `catga check -- PROGRAM` sets it. The program would start all its nodes, and each would make the check.
        if variables.is_set(catga::tools::CHECK_VARIABLE) {
            return Err("this program has the command `check` itself: run that".into());
        }
        let expected = "it must be a number of threads, such as 4";
        let threads = variables.parse::<NonZeroUsize>("TOKIO_WORKER_THREADS", expected)?;
        let threads = threads.or_else(|| available_parallelism().ok()).map_or(1, NonZeroUsize::get);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads).enable_all().build()?;
        let code = finish(runtime.block_on(main));
        // Dropping the runtime would wait without a limit for code that blocks a thread.
        runtime.shutdown_timeout(Duration::from_secs(2));
        Ok(code)
    };
    run().unwrap_or_else(|error| finish(Err(error)))
}
