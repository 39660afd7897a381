//! Adds findings about external systems, such as an open circuit breaker, to the node's health.

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::outside::Dependencies;

impl Part for Dependencies {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.warnings());
    }
}
