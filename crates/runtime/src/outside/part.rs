//! Adds the problems of the services that the program calls to the health of a node.

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::outside::Dependencies;

impl Part for Dependencies {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.warnings());
    }
}
