//! Adds the overdue schedules to the health of a node. The other findings about jobs and schedules come from the
//! [work counts](crate::scheduler::work_counts).
//!
//! A node also reports how many jobs and sagas wait for their callees, if any do or it has imports.

use catga_journal::FillLevel;

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::base::supervisor::WorkKind;
use crate::jobs::JobRuntime;
use crate::scheduler::waiting_room::PARKED_MAX;

impl Part for JobRuntime {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.overdue_schedules());
    }

    fn held(&self, levels: &mut Vec<FillLevel>) {
        let parked = self.scheduler.parked(WorkKind::Send) + self.scheduler.parked(WorkKind::Saga);
        if self.calls.links.0.is_empty() && parked == 0 {
            return;
        }
        let level = |what, kind| FillLevel::new(what, self.scheduler.parked(kind), PARKED_MAX);
        levels.push(level("sends waiting for callees", WorkKind::Send));
        levels.push(level("sagas waiting for callees", WorkKind::Saga));
    }
}
