use std::sync::Arc;

use catga_host::{Deadlines, Host};

use crate::TransportOptions;
use crate::member_proofs::MemberProofs;

/// The hosts, options and timers that all connections of a node use.
#[derive(Debug)]
pub(crate) struct TransportContext {
    /// Runs the connections, and the handlers of requests to the log.
    pub(crate) host: Arc<dyn Host>,
    /// Runs the handlers of requests to the application. The same as `host` if the transport has no
    /// thread of its own.
    pub(crate) application: Arc<dyn Host>,
    pub(crate) options: TransportOptions,
    /// Deadlines of calls. Few calls time out, so one shared timer is cheaper.
    pub(crate) deadlines: Arc<Deadlines>,
    pub(crate) proofs: MemberProofs,
}

impl TransportContext {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        application: Arc<dyn Host>,
        options: TransportOptions,
        deadlines: Arc<Deadlines>,
    ) -> Self {
        Self { host, application, options, deadlines, proofs: MemberProofs::default() }
    }
}
