use std::sync::Arc;

use catga_host::{Deadlines, Host};

use super::TransportOptions;
use super::member_proofs::MemberProofs;

/// The hosts, options and timers that all connections of a node use.
#[derive(Debug)]
pub(super) struct TransportContext {
    /// Runs the connections, and the handlers of requests to the log.
    pub(super) host: Arc<dyn Host>,
    /// Runs the handlers of requests to the application. The same as `host` if the transport has no
    /// thread of its own.
    pub(super) application: Arc<dyn Host>,
    pub(super) options: TransportOptions,
    /// Deadlines of calls. Few calls time out, so one shared timer is cheaper.
    pub(super) deadlines: Arc<Deadlines>,
    pub(super) proofs: MemberProofs,
}

impl TransportContext {
    pub(super) fn new(
        host: Arc<dyn Host>,
        application: Arc<dyn Host>,
        options: TransportOptions,
        deadlines: Arc<Deadlines>,
    ) -> Self {
        Self { host, application, options, deadlines, proofs: MemberProofs::default() }
    }
}
