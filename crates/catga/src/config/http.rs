//! Applies the settings of `http` that concern the start of a node.

use std::sync::Arc;

use catga_config::Settings;
use catga_host::Host;
use catga_http::{StartupListener, setting_faults};
use catga_runtime::{AnyBackend, Backend, Backups, Limits, Memory, Overridable, Parts, StartFault};
use catga_vocabulary::{Fault, NodeName};

pub(super) fn apply(settings: &Arc<Settings>, node: &mut Overridable) {
    // Only a warning: the program may run no server, or its own server with the same variables.
    for fault in setting_faults(&settings.http) {
        tracing::warn!(%fault, "an HTTP server will not start with this setting");
    }
    let backend = std::mem::replace(&mut node.backend, AnyBackend::new(Memory));
    node.backend = AnyBackend::new(WithOrigins { backend, settings: Arc::clone(settings) });
}

/// A backend whose port allows the configured origins while the node starts.
#[derive(Debug)]
struct WithOrigins {
    backend: AnyBackend,
    settings: Arc<Settings>,
}

impl Backend for WithOrigins {
    fn check(&self, faults: &mut Vec<StartFault>) {
        self.backend.check(faults);
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.backend.set_limits(limits);
    }

    fn set_backups(&mut self, backups: &Backups) {
        self.backend.set_backups(backups);
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.backend.forbid_founding_beside(backups);
    }

    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        StartupListener::with_settings(self.settings, self.backend.open(host, node)).await
    }
}
