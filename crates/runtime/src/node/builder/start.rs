//! The methods that consume a [`Builder`]: `start`, and those that use its services or options without starting a node.
//!
//! The builder's methods queue their work, such as constructing a service, as *steps*. A start applies the
//! configuration and runs these steps. It fails with all errors found, or else opens the journal. [`Starting`] then
//! starts the node on that journal.
//!
//! `catga check` tries a release on a copy of stored data. It runs the program with [`CHECK_VARIABLE`], and
//! [`Builder::start`] then gives the builder to a [`Checker`], in place of starting a node.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use catga_host::{BoxFuture, Environment, StopSignals, TokioHost};
use catga_vocabulary::{Identity, Layer, NodeName, ReadLevel};
use futures_util::future::{Either, select};

use super::assembly::Assembly;
use super::overrides::Overridable;
use super::{AnyBackend, Builder, DEFAULT_NAME, Options, UntypedBuilder, help};
use crate::base::limits::check_limits;
use crate::base::supervisor::is_safe_mode_requested;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupGate;
use crate::maintenance::rehearsal::rehearse;
use crate::node::durability::Durability;
use crate::node::history_types::HistoryTypes;
use crate::node::start::{Starting, journal_fault};
use crate::sagas::operators::incident::IncidentRun;
use crate::sagas::replay_run;
use crate::{Backend, Memory, Node, Parts, Rehearsal, StartError, StartFault, Trial};

/// The variable that names the directory in which `check` has put its request.
pub const CHECK_VARIABLE: &str = "CATGA_CHECK";

/// Answers the request in a directory, and ends the process. The runtime itself opens no data directory.
pub type Checker = fn(Builder, PathBuf) -> BoxFuture<'static, ()>;

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Opens the journal and starts the node. Returns once all projections and tables have caught up.
    ///
    /// # Errors
    /// - [`StartFault::Help`], if the arguments of the process ask for help.
    /// - All configuration errors at once, before anything is opened.
    /// - Later, an error of the journal or a stop [signal](Self::signals).
    ///
    /// # Cancel safety
    /// Dropping the future stops the node. The node may already have opened its session in the journal.
    pub async fn start(self) -> Result<Node, StartError> {
        self.into_untyped().start().await
    }

    /// Opens the journal and replays its open sagas with the services of this builder, without starting a node. No saga
    /// step, job, schedule or subscriber runs.
    ///
    /// ```
    /// # async fn example(builder: catga::Builder) -> catga::Result<()> {
    /// // The builder has a restored backup: `.data_dir("restored-backup")`.
    /// let rehearsal = builder.rehearse().await?;
    /// assert_eq!(rehearsal.failed, 0, "{:#?}", rehearsal.findings);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn rehearse(self) -> Result<Rehearsal, StartError> {
        let has_config = self.options.config_override.is_some();
        help::check_arguments(has_config)?;

        // Do not apply the configuration. It may name the real journal, and a rehearsal must open only a copy.
        let Starting { assembly, parts: Parts { journal, .. }, .. } =
            self.into_untyped().open().await?;

        let rehearsal = async {
            // Waits until the journal has applied everything that is committed, so that no open saga is missed.
            journal.head(ReadLevel::Linearizable).await?;
            rehearse(assembly.catalog, &*journal, &[]).await
        };
        let rehearsal = Box::pin(rehearsal).await;

        // The journal is shut down even if the rehearsal has failed.
        journal.shutdown().await;
        rehearsal.map_err(journal_fault)
    }

    /// For `catga-testkit`: replays the exported run of a saga with the services of this builder. Returns the warnings,
    /// or the reason why the saga would pause.
    ///
    /// # Errors
    /// As [`start`](Self::start), and if the run cannot be decoded.
    #[doc(hidden)]
    pub async fn replay(self, run: &IncidentRun) -> Result<Result<Vec<String>, String>, String> {
        let opened = self.into_untyped().open().await.map_err(|error| error.to_string())?;
        // The replay needs only the catalog of the handlers, since `run` brings its own records.
        opened.parts.journal.shutdown().await;
        replay_run(opened.assembly.catalog, run).map_err(|fault| fault.message().to_owned())
    }

    /// For `catga-testkit`: starts a node that runs no background work, and reads no configuration and no backups.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    #[doc(hidden)]
    pub async fn start_for_incident(self) -> Result<Node, StartError> {
        let mut starting = self.into_untyped().open().await?;
        starting.is_in_safe_mode = true;
        starting.is_service = false;
        starting.backups = None;
        starting.run().await
    }

    /// Returns the errors that a start would find in the name, the limits and the backend, after it has applied the
    /// configuration. This opens nothing, and constructs no service.
    #[doc(hidden)]
    pub fn option_faults(mut self) -> Vec<StartFault> {
        // Drop the program's steps, since running them would construct its services.
        self.steps.clear();
        let mut builder = self.into_untyped().apply_config();
        let mut assembly = Assembly::default();
        builder.check_options(&mut assembly.wiring.faults);

        // The only steps left are those that `apply_config` has queued. They add the errors of the configuration.
        for step in builder.steps {
            step(&mut assembly);
        }
        std::mem::take(&mut assembly.wiring.faults)
    }

    /// Runs `change` when the node starts. `Builder::rehearse` does not run it: a rehearsal must open only a copy of
    /// the data, and `change` could point it at the real data.
    #[doc(hidden)]
    #[must_use]
    pub fn override_at_start(
        mut self,
        change: impl FnOnce(&mut Overridable) + Send + 'static,
    ) -> Self {
        self.options.config_override = Some(Box::new(change));
        self
    }

    fn into_untyped(self) -> UntypedBuilder {
        let backend = AnyBackend::new(self.backend);
        UntypedBuilder { options: self.options, backend, steps: self.steps }
    }

    /// Sets what [`start`](Self::start) does under [`CHECK_VARIABLE`].
    #[doc(hidden)]
    #[must_use]
    pub fn checked_by(mut self, checker: Checker) -> Self {
        self.options.checker = Some(checker);
        self
    }

    /// Returns the same program without its backend, which may reach the real journal. Its services keep their layers.
    #[doc(hidden)]
    pub fn without_backend(self) -> Builder {
        self.into_untyped().without_backend()
    }
}

impl UntypedBuilder {
    /// Starts the node, unless a stop signal arrives first.
    fn start(mut self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            let has_config = self.options.config_override.is_some();
            help::check_arguments(has_config)?;

            if let Some(dir) = std::env::var_os(CHECK_VARIABLE).filter(|dir| !dir.is_empty()) {
                return Err(Box::pin(self.answer_check(dir.into())).await);
            }

            let signals_of_program = self.options.signals.take();
            let program_handles_signals = signals_of_program.is_some();
            let signals = signals_of_program.or_else(StopSignals::listen_as_first_process);

            let start = Box::pin(async { self.apply_config().open().await?.run().await });
            let Some(mut signals) = signals else { return start.await };
            let started = match select(start, pin!(signals.next())).await {
                Either::Left((started, _)) => started,
                Either::Right(_) => {
                    tracing::info!(
                        "stopping: the process got a signal before the node had started"
                    );
                    if program_handles_signals {
                        return Err(StartError::new(vec![StartFault::Stopped]));
                    }
                    // The program handles no signals. The listener above was installed only because this process is
                    // PID 1 of a container. Exit, as any other process would by default on this signal.
                    std::process::exit(0);
                }
            };

            // The node keeps the signals for its server, so that a signal is not lost before the server runs.
            started.inspect(|node| node.keep_signals(signals))
        })
    }

    /// Adds a fault for each error in the limits, the name and the backend. Also passes the limits to the backend.
    fn check_options(&mut self, faults: &mut Vec<StartFault>) {
        check_limits(&self.options.limits, faults);

        if let Some(name) = &self.options.name
            && name.as_str().trim().is_empty()
        {
            faults.push(StartFault::BadOption {
                option: "name",
                value: format!("{:?}", name.as_str()),
                why: "a node needs a name".to_owned(),
            });
        }

        self.backend.set_limits(&self.options.limits);
        self.backend.check(faults);
    }

    /// Boxes [`check_and_open`](Self::check_and_open), so that its future is compiled once in this crate, and not again
    /// in each program that uses a generic caller such as `rehearse`.
    fn open(self) -> BoxFuture<'static, Result<Starting, StartError>> {
        Box::pin(self.check_and_open())
    }

    /// Runs the steps of the builder, and opens the journal unless they have found a configuration error.
    async fn check_and_open(mut self) -> Result<Starting, StartError> {
        let mut assembly = Assembly::default();
        self.check_options(&mut assembly.wiring.faults);
        let Self { options, backend, steps } = self;
        let name = options.name.unwrap_or_else(|| NodeName::new(DEFAULT_NAME));

        // Set these options before the steps run, since the steps need to know whether there is a database for tables.
        assembly.wiring.table_backend = options.tables;
        assembly.person_cipher = options.person_cipher;
        assembly.person_ids_are_global = options.person_ids_are_global;
        assembly.has_layers = options.has_layers;

        for step in steps.into_iter().chain(options.late_steps) {
            step(&mut assembly);
        }

        let is_service = assembly.settings.is_some()
            || !options.inboxes.is_empty()
            || !options.exports.is_empty();

        // Inboxes, exports, schedules and contracts refer to handlers, so they are checked after all steps.
        for inbox in options.inboxes {
            assembly.add_inbox(inbox);
        }
        assembly.add_exports(options.exports);
        for schedule in options.schedules {
            match schedule.check(
                &assembly.catalog,
                assembly.wiring.tenants.are_separate,
                &assembly.schedules,
            ) {
                Ok(schedule) => assembly.schedules.push(schedule),
                Err(fault) => assembly.wiring.faults.push(fault),
            }
        }
        Singleton::check(&assembly.singletons, &mut assembly.wiring.faults);
        assembly.wiring.inventory.add_timed_work(&assembly.schedules, &assembly.singletons);
        let handled_by = std::mem::take(&mut assembly.handled_by);
        assembly.wiring.check_contracts(|message| handled_by.contains_key(&message));

        let is_in_safe_mode =
            is_safe_mode_requested(&Environment::of_process()).unwrap_or_else(|fault| {
                assembly.wiring.faults.push(fault);
                false
            });

        let mut faults = std::mem::take(&mut assembly.wiring.faults);
        faults.append(&mut assembly.wiring.declared.faults);
        if !faults.is_empty() {
            return Err(StartError::new(faults));
        }

        let host = options.host.unwrap_or_else(|| Arc::new(TokioHost::current()));
        let mut parts = backend.open(host.clone(), name.clone()).await.map_err(journal_fault)?;
        // Some backends are always balanced (followers run handlers too), whatever the program has chosen.
        parts.is_balanced |= options.is_balanced;

        let durability = Durability::new(options.durability_min, &*host, parts.data_dir.as_deref());
        let Options { limits, saga_id_salt, backups, continued_backups, .. } = options;
        let backup_gate = continued_backups
            .map(parts.locate)
            .map(|backups| BackupGate::new(host.clone(), parts.journal.clone(), backups));
        Ok(Starting {
            name,
            host,
            limits,
            is_in_safe_mode,
            is_service,
            durability,
            is_trial: options.is_trial,
            saga_id_salt,
            backups,
            backup_gate,
            assembly,
            parts,
            tasks: Vec::new(),
        })
    }

    fn without_backend(self) -> Builder {
        Builder {
            options: self.options,
            backend: Memory,
            edge_layers: Arc::new(Identity),
            handler_layers: Arc::new(Identity),
            steps: self.steps,
        }
    }

    /// Answers the request in `dir`, and ends the process. Returns only if this program has no [`Checker`].
    async fn answer_check(self, dir: PathBuf) -> StartError {
        if let Some(checker) = self.options.checker {
            checker(self.without_backend(), dir).await;
        }
        StartError::new(vec![StartFault::BadOption {
            option: CHECK_VARIABLE,
            value: "set".to_owned(),
            why: "`check` needs `Catga::builder()` and the feature `cluster` of `catga`".to_owned(),
        }])
    }
}

impl Builder {
    /// Tries the start of the node `name` on `copy`, which it changes. Of the configuration it takes only the limits
    /// and the like: the other settings name the real journal and the real backups. `original` is the incarnation of
    /// that journal.
    ///
    /// # Errors
    /// When the builder is invalid, or `copy` cannot be opened.
    #[doc(hidden)]
    pub fn try_start(
        mut self,
        name: NodeName,
        copy: AnyBackend,
        original: u64,
    ) -> BoxFuture<'static, Result<Trial, StartError>> {
        if let Some(apply) = self.options.config_override.take() {
            self.options.config_override = Some(Box::new(|node: &mut Overridable| {
                apply(node);
                node.faults.clear();
            }));
        }
        self.options.is_trial = true;
        let mut builder = self.into_untyped().apply_config();
        builder.options.name = Some(name);
        builder.backend = copy;
        Box::pin(async move { Ok(Box::pin(builder.open().await?.try_out(original)).await) })
    }

    /// Constructs the services, and returns the types with which the program reads its events.
    #[doc(hidden)]
    pub fn history_types(self) -> HistoryTypes {
        let person_ids_are_global = self.options.person_ids_are_global;
        let mut assembly = Assembly { person_ids_are_global, ..Assembly::default() };
        for step in self.steps.into_iter().chain(self.options.late_steps) {
            step(&mut assembly);
        }
        HistoryTypes::of(&assembly)
    }
}
