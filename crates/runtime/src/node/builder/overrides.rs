//! Lets a configuration override the builder's settings, regardless of the order of the builder calls.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use catga_config::{SETTINGS, Settings};
use catga_core::{Fault, Layer, NodeName};
use catga_host::{BoxFuture, Environment, Host};

use super::assembly::Assembly;
use super::{Builder, Plan};
use crate::base::limits::add_origins;
use crate::maintenance::backups::BackupSchedule;
use crate::{Backend, Backups, FindingCode, Limits, Parts, StartFault};

/// The settings that a configuration can override before a node starts.
#[derive(Debug)]
#[non_exhaustive]
pub struct Overridable {
    /// The name of the node, if it has one.
    pub name: Option<NodeName>,
    /// Its backend.
    pub backend: AnyBackend,
    /// The settings that override its limits, and the options of its server.
    pub settings: Option<Arc<Settings>>,
    /// Configuration errors, which prevent the start.
    pub faults: Vec<StartFault>,
    /// True if the node has an import or an export.
    pub has_calls: bool,
}

pub(super) type Override = Box<dyn FnOnce(&mut Overridable) + Send>;

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Runs `change` when the node starts. A rehearsal ignores it, since it must use only its copy of the data.
    #[doc(hidden)]
    #[must_use]
    pub fn override_at_start(
        mut self,
        change: impl FnOnce(&mut Overridable) + Send + 'static,
    ) -> Self {
        self.options.change = Some(Box::new(change));
        self
    }

    pub(super) fn into_plan(self) -> Plan {
        Plan { options: self.options, backend: AnyBackend::new(self.backend), steps: self.steps }
    }
}

impl Plan {
    pub(super) fn overridden(self) -> Self {
        let Self { mut options, backend, mut steps } = self;
        let has_calls = options.has_imports || !options.exports.is_empty();
        let mut node = Overridable {
            name: options.name,
            backend,
            settings: None,
            faults: Vec::new(),
            has_calls,
        };
        if let Some(change) = options.change.take() {
            change(&mut node);
        }
        let Overridable { name, mut backend, settings, mut faults, .. } = node;
        options.name = name;
        let applied = settings.as_ref().and_then(|it| it.limits.assign(&mut options.limits).err());
        faults.extend(applied.map(StartFault::from));
        if let Some(settings) = &settings {
            let applied = settings.journal.saga_id_salt.assign(&mut options.saga_id_salt);
            faults.extend(applied.err().map(StartFault::from));
        }
        let backup = match (&settings, &options.backups) {
            (Some(settings), _) => settings.backup.clone(),
            // As a server reads BACKUP_DIR without a configuration.
            (None, None) => SETTINGS.backup.read(&Environment::of_process()),
            (None, Some(_)) => SETTINGS.backup.clone(),
        };
        match BackupSchedule::configured(options.backups.take(), &backup) {
            Ok(schedule) => options.backups = schedule.inspect(|it| backend.set_backups(&it.into)),
            Err(fault) => faults.push(fault),
        }
        if let Some(schedule) = &options.backups {
            let applied = assign_found_anyway(settings.as_deref(), &mut options.founds_anyway);
            faults.extend(applied.err());
            if options.founds_anyway {
                steps.push(Box::new(report_found_anyway));
            } else {
                backend.forbid_founding_beside(&schedule.into);
            }
        }
        steps.push(Box::new(|assembly| {
            assembly.wiring.faults.extend(faults);
            if let Some(settings) = &settings {
                add_origins(settings, &mut assembly.wiring.faults);
            }
            assembly.settings = settings;
        }));
        Self { options, backend, steps }
    }
}

/// Applies `backup.found_anyway`. A node without a configuration reads the variable, since its refusal names that.
fn assign_found_anyway(settings: Option<&Settings>, option: &mut bool) -> Result<(), StartFault> {
    let assigned = match settings {
        Some(settings) => settings.backup.found_anyway.assign(option),
        None => SETTINGS.backup.read(&Environment::of_process()).found_anyway.assign(option),
    };
    assigned.map_err(StartFault::from)
}

/// Reminds the operators of the option, which is easily left in a deployment after the one start that needed it.
fn report_found_anyway(assembly: &mut Assembly) {
    let message = "`backup.found_anyway` (BACKUP_FOUND_ANYWAY) is set, so nodes that lose all their data begin \
                   empty beside their backups, and retried commands run again; remove it once the journal exists";
    let finding = FindingCode::FoundsAnyway.finding(message);
    assembly.checks.add(Arc::new(move || Some(vec![finding.clone()])));
}

/// A backend whose type is chosen at run time.
#[derive(Debug)]
pub struct AnyBackend(Box<dyn BoxedBackend>);

impl AnyBackend {
    /// Hides the type of `backend`.
    pub fn new(backend: impl Backend) -> Self {
        Self(Box::new(backend))
    }

    /// The backend, if it has the type `B`.
    pub fn get<B: Backend>(&self) -> Option<&B> {
        (&*self.0 as &dyn Any).downcast_ref()
    }
}

impl Backend for AnyBackend {
    fn check(&self, faults: &mut Vec<StartFault>) {
        self.0.check_boxed(faults);
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.0.set_limits_boxed(limits);
    }

    fn set_backups(&mut self, backups: &Backups) {
        self.0.set_backups_boxed(backups);
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.0.forbid_founding_beside_boxed(backups);
    }

    fn open(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> impl Future<Output = Result<Parts, Fault>> + Send {
        self.0.open_boxed(host, node)
    }
}

trait BoxedBackend: Any + fmt::Debug + Send {
    fn check_boxed(&self, faults: &mut Vec<StartFault>);
    fn set_limits_boxed(&mut self, limits: &Limits);
    fn set_backups_boxed(&mut self, backups: &Backups);
    fn forbid_founding_beside_boxed(&mut self, backups: &Backups);
    fn open_boxed(self: Box<Self>, host: Arc<dyn Host>, node: NodeName) -> Opening;
}

type Opening = BoxFuture<'static, Result<Parts, Fault>>;

impl<B: Backend> BoxedBackend for B {
    fn check_boxed(&self, faults: &mut Vec<StartFault>) {
        self.check(faults);
    }

    fn set_limits_boxed(&mut self, limits: &Limits) {
        self.set_limits(limits);
    }

    fn set_backups_boxed(&mut self, backups: &Backups) {
        self.set_backups(backups);
    }

    fn forbid_founding_beside_boxed(&mut self, backups: &Backups) {
        self.forbid_founding_beside(backups);
    }

    fn open_boxed(self: Box<Self>, host: Arc<dyn Host>, node: NodeName) -> Opening {
        Box::pin((*self).open(host, node))
    }
}
