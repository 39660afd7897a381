//! The routes of the dashboard, on whole nodes.

mod backlogs;
mod causes;
mod deliveries;
mod designer;
mod failures;
mod findings;
mod fixture;
mod incidents;
mod nodes;
mod old_sagas;
mod page;
mod passes;
mod paused_schedules;
mod performance;
mod reads;
mod requests;
mod roles;
mod running_repairs;
mod sagas;
mod search;
mod series;
mod unanswered;
mod values;
