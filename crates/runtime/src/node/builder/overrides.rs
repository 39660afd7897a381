//! Applies the configuration of a node to the options of its builder.
//!
//! The configuration is applied only when the node starts, so the order of the builder's calls does not matter. In
//! `.config(&config).name("a")`, a name in the configuration still wins over `a`.

use std::sync::Arc;

use catga_config::{SETTINGS, Settings};
use catga_host::Environment;
use catga_vocabulary::NodeName;

use super::{AnyBackend, UntypedBuilder};
use crate::base::limits::add_origins;
use crate::maintenance::backups::BackupSchedule;
use crate::node::backend::Backend;
use crate::node::durability::Durability;
use crate::{Backups, StartFault};

/// The settings that a configuration can override before a node starts.
#[derive(Debug)]
#[non_exhaustive]
pub struct Overridable {
    /// The name of the node, if it has one.
    pub name: Option<NodeName>,
    /// The backend of the node.
    pub backend: AnyBackend,
    /// The settings that override the limits of the node and the options of its server.
    pub settings: Option<Arc<Settings>>,
    /// Configuration errors, which prevent the start.
    pub faults: Vec<StartFault>,
    /// True if the node has an import or an export.
    pub has_calls: bool,
}

/// Applies a configuration to the options of a node.
pub(super) type ConfigOverride = Box<dyn FnOnce(&mut Overridable) + Send>;

impl UntypedBuilder {
    /// Applies the configuration to the name, the backend and the other options. Without a configuration, some
    /// environment variables for backups still apply.
    ///
    /// An invalid setting causes no error yet. This queues a build step that adds the setting's fault, so that the
    /// start reports it together with all other errors.
    pub(super) fn apply_config(self) -> Self {
        let Self { mut options, backend, steps } = self;
        let has_calls = options.has_imports || !options.exports.is_empty();
        let mut node = Overridable {
            name: options.name,
            backend,
            settings: None,
            faults: Vec::new(),
            has_calls,
        };
        if let Some(config_override) = options.config_override.take() {
            config_override(&mut node);
        }
        let Overridable { name, backend, settings, mut faults, .. } = node;
        options.name = name;

        if let Some(settings) = &settings {
            if let Err(error) = settings.limits.assign(&mut options.limits) {
                faults.push(StartFault::from(error));
            }
            if let Err(error) = settings.journal.saga_id_salt.assign(&mut options.saga_id_salt) {
                faults.push(StartFault::from(error));
            }
        }

        match Durability::chosen(options.durability_min, settings.as_deref()) {
            Ok(chosen) => options.durability_min = chosen,
            Err(fault) => faults.push(fault),
        }

        let mut builder = Self { options, backend, steps };
        if !builder.options.is_trial {
            builder.apply_backup_settings(settings.as_deref(), &mut faults);
        }

        // Queue a step that reports the faults found above. It also extends each fault about a limit with the file or
        // variable that set the bad value. Those faults exist by then, since the limits are checked before any step
        // runs.
        builder.steps.push(Box::new(|assembly| {
            assembly.wiring.faults.extend(faults);
            if let Some(settings) = &settings {
                add_origins(settings, &mut assembly.wiring.faults);
            }
            assembly.settings = settings;
        }));
        builder
    }

    /// Combines the program's schedule of backups with the settings, and tells the backend about the result.
    fn apply_backup_settings(&mut self, settings: Option<&Settings>, faults: &mut Vec<StartFault>) {
        let Self { options, backend, .. } = self;
        let backup_settings = match (settings, &options.backups) {
            (Some(settings), _) => settings.backup.clone(),
            // With neither a configuration nor a schedule in code, read the backup settings from the environment. A
            // server without a configuration reads BACKUP_DIR in the same way.
            (None, None) => SETTINGS.backup.read(&Environment::of_process()),
            // Keep the program's schedule as it is, by using settings that are all unset.
            (None, Some(_)) => SETTINGS.backup.clone(),
        };
        match BackupSchedule::configured(options.backups.take(), &backup_settings) {
            Ok(schedule) => options.backups = schedule,
            Err(fault) => faults.push(fault),
        }

        let backups = match (&options.backups, backup_settings.dir.get()) {
            (Some(schedule), _) => {
                backend.set_backups(&schedule.into);
                schedule.into.clone()
            }
            (None, Ok(Some(dir))) => Backups::new(dir),
            // A server reports an invalid directory.
            (None, _) => return,
        };
        if let Err(fault) = assign_found_anyway(settings, &mut options.founds_anyway) {
            faults.push(fault);
        }
        let backups = backups.insisting(options.founds_anyway);
        backend.forbid_founding_beside(&backups);
        options.continued_backups = Some(backups);
    }
}

/// Overwrites `option` with the setting `backup.found_anyway`, if that is set.
///
/// A node without a configuration reads BACKUP_FOUND_ANYWAY from the environment. The variable must work there too,
/// since a node that refuses to serve names it in its log as the way out.
fn assign_found_anyway(settings: Option<&Settings>, option: &mut bool) -> Result<(), StartFault> {
    let assigned = match settings {
        Some(settings) => settings.backup.found_anyway.assign(option),
        None => SETTINGS.backup.read(&Environment::of_process()).found_anyway.assign(option),
    };
    assigned.map_err(StartFault::from)
}
