use std::sync::Arc;

use catga_host::Host;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

/// The host's clock, by which certificates are verified.
#[derive(Debug)]
pub(super) struct HostClock(pub(super) Arc<dyn Host>);

impl HostClock {
    pub(super) fn now(&self) -> UnixTime {
        UnixTime::since_unix_epoch(std::time::Duration::from_millis(self.0.wall_ms()))
    }
}

impl TimeProvider for HostClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}
