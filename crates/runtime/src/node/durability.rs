//! Keeps a node from acknowledging commands that it may lose, unless the program or an operator has accepted that.
//!
//! One rule holds on all backends: a commit must survive `node.durability_min`, by default a power failure. The start
//! applies it, and a journal on servers applies it again at each new connection. A journal in memory is also what an
//! embedded mediator uses, so for such a node the rule waits for a sign of a service: settings, an inbox, an export or a
//! server.

use std::path::Path;

use catga_config::{SETTINGS, Settings};
use catga_host::{Environment, Host};
use catga_journal::{Guarantees, Journal, Survives};

use crate::StartFault;

/// True if cargo has started this process, and it is a debug build or a test. Such a process is no deployment.
#[doc(hidden)]
pub fn is_development() -> bool {
    let is_test = || std::env::current_exe().is_ok_and(|program| is_test_program(&program));
    Environment::of_process().is_set("CARGO_MANIFEST_DIR") && (cfg!(debug_assertions) || is_test())
}

/// Cargo sets the same variables for `cargo test` and `cargo run`. But it runs a test or a benchmark under a name with
/// a hash, and rustdoc has one name for all examples.
fn is_test_program(program: &Path) -> bool {
    let name = program.file_stem().unwrap_or_default().to_string_lossy();
    let is_hash =
        |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    name == "rust_out" || name.rsplit_once('-').is_some_and(|(_, suffix)| is_hash(suffix))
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

    pub(super) fn required(self) -> Survives {
        self.required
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_build_is_a_test_only_under_the_name_of_one() {
        assert!(is_test_program(Path::new("target/release/deps/orders-5d1c0e7a9b3f2c41")));
        assert!(is_test_program(Path::new("/tmp/rustdoctest8Qx/rust_out")));
        assert!(!is_test_program(Path::new("target/release/order-cluster")));
        assert!(!is_test_program(Path::new("target/release/examples/shop-2")));
    }
}
