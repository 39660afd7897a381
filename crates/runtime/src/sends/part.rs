//! Adds the overdue schedules to the health of a node. The other findings about sends and schedules come from the
//! [job counts](crate::scheduler::job_counts).

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::sends::SendRuntime;

impl Part for SendRuntime {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.overdue_schedules());
    }
}
