//! Lists the parts of a node. The node goes through this list to collect its health findings, to report how full its
//! bounded tables and queues are ("fill levels"), and to shut down.

use super::health::{balance, disk_space, memory, nearly_full};
use super::{Node, modules, pauses};
use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::subscribers::part::Subscribers;

/// A check that looks at several parts, or at the machine.
struct NodeCheck<'a> {
    node: &'a Node,
    add_findings: fn(&Node, &mut Vec<Finding>),
}

/// All parts. Their findings and fill levels are reported in this order, and within each phase of a shutdown they
/// stop in this order.
pub(super) fn of(node: &Node) -> Vec<Box<dyn Part + '_>> {
    let inner = &*node.0;
    let context = &*inner.context;
    let commands = &*inner.commands;
    let check = |add_findings| NodeCheck { node, add_findings };
    let subscribers = Subscribers {
        all: &inner.subscriptions,
        commands,
        catalog: &inner.scheduling.scheduler.catalog,
    };
    vec![
        Box::new(check(modules::add_findings)),
        Box::new(commands),
        Box::new(&*context.journal),
        // Before the peers, so that the leases are released before this node gives up its leadership.
        Box::new(&inner.leases),
        Box::new(check(disk_space::add_findings)),
        Box::new(check(memory::add_findings)),
        Box::new(check(nearly_full::add_findings)),
        Box::new(&inner.applications),
        Box::new(&*inner.backups),
        Box::new(&inner.projections),
        Box::new(&inner.tables),
        Box::new(&inner.indexers),
        Box::new(&inner.dependencies),
        Box::new(subscribers),
        Box::new(&*inner.scheduling.jobs),
        // Stopping the supervisor marks the shutdown as orderly. It comes after the views, so that the next start
        // still detects a crash that happens while they close.
        Box::new(&*context.supervisor),
        // After the supervisor, since this check removes the supervisor's `work-failing` findings for paused work.
        Box::new(check(pauses::update_findings)),
        Box::new(&commands.clock),
        Box::new(&*commands.releases),
        Box::new(&context.findings),
        Box::new(check(balance::add_findings)),
        Box::new(context.tracer.as_deref()),
        Box::new(context.peers.as_deref()),
        Box::new(&inner.monitoring),
    ]
}

impl Part for NodeCheck<'_> {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        (self.add_findings)(self.node, found);
    }
}
