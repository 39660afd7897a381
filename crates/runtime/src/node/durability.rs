//! Keeps a node from acknowledging commands that it may lose, unless the program or an operator has accepted that.
//!
//! One rule holds on all backends: a commit must survive `node.durability_min`, by default a power failure. The start
//! applies it. A journal in memory is also what an embedded mediator uses, so for such a node the rule waits for a sign
//! of a service: settings, an inbox, an export or a server.

use std::path::Path;

use catga_config::{SETTINGS, Settings};
use catga_host::{Environment, Host};
use catga_journal::{Guarantees, Journal, Survives};

use super::Node;
use crate::StartFault;

/// True in a debug build that cargo has started, as by `cargo test` or `cargo run`. Such a process is no deployment.
#[doc(hidden)]
pub fn is_development() -> bool {
    cfg!(debug_assertions) && Environment::of_process().is_set("CARGO_MANIFEST_DIR")
}

/// What the commits of a node must survive, and what its machine allows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Durability {
    required: Survives,
    has_files_in_memory: bool,
}

impl Durability {
    /// The level that is asked for: by the setting, or else by the builder. `None` if neither names one.
    pub(super) fn chosen(
        of_builder: Option<Survives>,
        settings: Option<&Settings>,
    ) -> Result<Option<Survives>, StartFault> {
        let setting = match settings {
            Some(settings) => settings.node.durability_min.clone(),
            // The refusal names the variable, so it must work in a program without a configuration too.
            None => SETTINGS.node.read(&Environment::of_process()).durability_min,
        };
        let Some(name) = setting.get()? else { return Ok(of_builder) };
        let level = Survives::named(name.trim()).ok_or_else(|| StartFault::BadOption {
            option: setting.variable(),
            value: format!("{name:?}"),
            why: "it must be nothing, process-end, minority, power-loss or failover".to_owned(),
        })?;
        Ok(Some(level))
    }

    pub(super) fn new(chosen: Option<Survives>, host: &dyn Host, data_dir: Option<&Path>) -> Self {
        let keeps_in_memory = host.keeps_in_memory(data_dir.unwrap_or(Path::new(".")));
        let is_simulated = keeps_in_memory.is_none();
        let default =
            if is_simulated || is_development() { Survives::Nothing } else { Survives::PowerLoss };
        Self {
            required: chosen.unwrap_or(default),
            has_files_in_memory: data_dir.is_some() && keeps_in_memory == Some(true),
        }
    }

    /// What a commit to `journal` survives on this machine.
    pub(crate) fn guarantees(self, journal: &dyn Journal) -> Guarantees {
        let guarantees = journal.guarantees();
        // Only this log is in the data directory. The others are on servers.
        if self.has_files_in_memory && guarantees.log == "raft" {
            let remedy = "move the data directory from its tmpfs to a disk";
            return Guarantees::weak(guarantees.log, Survives::ProcessEnd, remedy);
        }
        guarantees
    }

    /// Fails if a commit to `journal` survives less than is required.
    pub(super) fn check(self, journal: &dyn Journal) -> Result<(), StartFault> {
        let Guarantees { log, survives, remedy, .. } = self.guarantees(journal);
        if survives >= self.required {
            return Ok(());
        }
        let remedy = if remedy.is_empty() { "give the journal three replicas" } else { remedy };
        Err(StartFault::Durability { log, survives, required: self.required, remedy })
    }
}

impl Node {
    /// Fails if the node may not acknowledge the commands of a server's clients, since it could lose them.
    #[doc(hidden)]
    pub fn check_durability(&self) -> Result<(), StartFault> {
        self.0.program.durability.check(&*self.0.context.journal)
    }
}
