//! Reports how many leases a node has, and releases them when it shuts down.

use catga_journal::FillLevel;

use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::leases::Leases;

impl Part for Leases {
    fn held(&self, levels: &mut Vec<FillLevel>) {
        levels.push(Leases::held(self));
    }

    fn stop<'a>(&'a self, phase: Phase, _: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::Release => Some(Box::pin(self.close())),
            _ => None,
        }
    }
}
