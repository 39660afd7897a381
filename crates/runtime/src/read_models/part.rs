//! Adds the findings of all views to the node's health, and closes the views when the node stops.

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::read_models::indexes::Indexers;
use crate::read_models::projections::Projections;
use crate::read_models::tables::Tables;

impl Part for Projections {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.warnings());
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::Close => Some(Box::pin(self.finish(&shutdown.node.host))),
            _ => None,
        }
    }
}

impl Part for Tables {
    fn findings(&self, node: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.warnings(node.host.now()));
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::Close => Some(Box::pin(self.close(&shutdown.node.host))),
            _ => None,
        }
    }
}

impl Part for Indexers {
    fn findings(&self, node: &NodeContext, found: &mut Vec<Finding>) {
        for indexer in &self.0 {
            indexer.add_findings(node.host.now(), found);
        }
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::Close => Some(Box::pin(self.close(&*shutdown.node.host))),
            _ => None,
        }
    }
}
