//! Validates the builder's configuration and opens the journal. [`Starting`] then starts the node on that journal.

use std::pin::pin;
use std::sync::Arc;

use catga_core::{Layer, NodeName, ReadLevel};
use catga_host::{BoxFuture, Environment, StopSignals, TokioHost};
use futures_util::future::{Either, select};

use super::assembly::Assembly;
use super::{Builder, DEFAULT_NAME, Options, Plan, help};
use crate::base::limits::check_limits;
use crate::base::supervisor::is_hold_requested;
use crate::leases::singleton::Singleton;
use crate::maintenance::rehearsal::rehearse;
use crate::node::start::{Starting, journal_fault};
use crate::sagas::operators::incident::IncidentRun;
use crate::sagas::replay_run;
use crate::{Backend, Node, Parts, Rehearsal, StartError, StartFault};

const LOG_TARGET: &str = "catga_runtime::node::builder::start";

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Opens the journal and starts the node. Returns once all projections and tables have caught up.
    ///
    /// # Errors
    /// All configuration errors, before anything is opened. Later, an error of the journal or a stop
    /// [signal](Self::signals). [`StartFault::Help`] if the arguments of the process ask for help.
    ///
    /// # Cancel safety
    /// Dropping the future stops the node. A session may have been opened in the journal.
    pub async fn start(self) -> Result<Node, StartError> {
        self.into_plan().start().await
    }

    /// Opens the journal and replays its open sagas with the services of this builder, without starting a node. No
    /// step, send, schedule or subscriber runs.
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
        help::check_arguments(self.options.change.is_some())?;
        let Starting { assembly, parts: Parts { journal, .. }, .. } =
            self.into_plan().open().await?;
        let rehearsal = async {
            journal.head(ReadLevel::Linearizable).await?;
            rehearse(assembly.catalog, &*journal).await
        };
        let rehearsal = Box::pin(rehearsal).await;
        journal.shutdown().await;
        rehearsal.map_err(journal_fault)
    }

    /// For `catga-testkit`: replays an exported run with the services of this builder. Returns the warnings, or the
    /// reason for which the saga would pause.
    ///
    /// # Errors
    /// As [`start`](Self::start), and if the run cannot be decoded.
    #[doc(hidden)]
    pub async fn replay(self, run: &IncidentRun) -> Result<Result<Vec<String>, String>, String> {
        let opened = self.into_plan().open().await.map_err(|error| error.to_string())?;
        opened.parts.journal.shutdown().await;
        replay_run(opened.assembly.catalog, run).map_err(|fault| fault.message().to_owned())
    }

    /// The errors that a start finds in the name, the limits and the backend, with the settings applied. It opens
    /// nothing, and constructs no service.
    #[doc(hidden)]
    pub fn option_faults(mut self) -> Vec<StartFault> {
        self.steps.clear();
        let mut builder = self.into_plan().overridden();
        let mut assembly = Assembly::default();
        builder.check_options(&mut assembly.wiring.faults);
        // The remaining steps are those of the settings, and add their errors.
        for step in builder.steps {
            step(&mut assembly);
        }
        std::mem::take(&mut assembly.wiring.faults)
    }
}

impl Plan {
    fn start(mut self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            help::check_arguments(self.options.change.is_some())?;
            let custom = self.options.signals.take();
            let is_custom = custom.is_some();
            let signals = custom.or_else(StopSignals::listen_as_first_process);
            let start = Box::pin(async { self.overridden().open().await?.run().await });
            let Some(mut signals) = signals else { return start.await };
            let started = match select(start, pin!(signals.next())).await {
                Either::Left((started, _)) => started,
                Either::Right(_) => {
                    tracing::info!(target: LOG_TARGET,
                        "stopping: the process got a signal before the node had started"
                    );
                    if is_custom {
                        return Err(StartError::new(vec![StartFault::Stopped]));
                    }
                    // Emulates the default action of the signal, which PID 1 of a container lacks.
                    std::process::exit(0);
                }
            };
            started.inspect(|node| node.keep_signals(signals))
        })
    }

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

    fn open(self) -> BoxFuture<'static, Result<Starting, StartError>> {
        Box::pin(self.check_and_open())
    }

    async fn check_and_open(mut self) -> Result<Starting, StartError> {
        let mut assembly = Assembly::default();
        self.check_options(&mut assembly.wiring.faults);
        let Self { options, backend, steps } = self;
        let name = options.name.unwrap_or_else(|| NodeName::new(DEFAULT_NAME));
        assembly.wiring.table_backend = options.tables;
        assembly.person_cipher = options.person_cipher;
        let unused = options.unused_layers.findings();
        if !unused.is_empty() {
            unused.iter().for_each(|finding| tracing::error!(target: LOG_TARGET, "{finding}"));
            assembly.checks.add(Arc::new(move || Some(unused.clone())));
        }
        assembly.person_ids_are_global = options.person_ids_are_global;
        for step in steps.into_iter().chain(options.remote_steps) {
            step(&mut assembly);
        }
        options.inboxes.into_iter().for_each(|inbox| assembly.add_inbox(inbox));
        assembly.add_exports(options.exports);
        for schedule in options.schedules {
            match schedule.check(&assembly.catalog, &assembly.schedules) {
                Ok(schedule) => assembly.schedules.push(schedule),
                Err(fault) => assembly.wiring.faults.push(fault),
            }
        }
        Singleton::check(&assembly.singletons, &mut assembly.wiring.faults);
        let handled = std::mem::take(&mut assembly.handled);
        assembly.wiring.check_contracts(|message| handled.contains_key(&message));
        let is_held = is_hold_requested(&Environment::of_process()).unwrap_or_else(|fault| {
            assembly.wiring.faults.push(fault);
            false
        });
        let faults = std::mem::take(&mut assembly.wiring.faults);
        if !faults.is_empty() {
            return Err(StartError::new(faults));
        }
        let host = options.host.unwrap_or_else(|| Arc::new(TokioHost::current()));
        let mut parts = backend.open(host.clone(), name.clone()).await.map_err(journal_fault)?;
        parts.is_balanced |= options.is_balanced;
        let Options { limits, saga_id_salt, backups, .. } = options;
        Ok(Starting {
            name,
            host,
            limits,
            is_held,
            saga_id_salt,
            backups,
            assembly,
            parts,
            tasks: Vec::new(),
        })
    }
}
