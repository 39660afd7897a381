//! Implements [`Part`] for the command path: the findings and fill levels that it reports, and its steps in a node's
//! shutdown.

use catga_journal::FillLevel;

use crate::base::context::NodeContext;
use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::command::Commands;
use crate::command::clock_check::ClockCheck;
use crate::command::releases::Releases;
use crate::{Finding, FindingCode};

impl Part for Commands {
    fn held(&self, levels: &mut Vec<FillLevel>) {
        levels.extend(Commands::held(self));
    }

    fn stop<'a>(&'a self, phase: Phase, _: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::FinishCommands => Some(Box::pin(self.admission.idle())),
            Phase::CloseAdmission => Some(Box::pin(self.admission.close())),
            _ => None,
        }
    }
}

impl Part for ClockCheck {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        if let Some(why) = self.clock_warning() {
            found.push(FindingCode::ClockDiffers.finding(why));
        }
    }
}

impl Part for Releases {
    fn findings(&self, node: &NodeContext, found: &mut Vec<Finding>) {
        for why in self.warnings(node.journal.term()).into_iter().chain(self.catalog.blocked_read())
        {
            found.push(FindingCode::EventSchemaHeld.finding(why));
        }
    }
}
