//! Adds maintenance to the shutdown of a node.
//!
//! Before the node stops, it adds its last erasures to the list of erased people that is kept with the backups. A
//! restore then repeats these erasures, although no backup contains them.

use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::maintenance::backups::BackupMaker;

impl Part for BackupMaker {
    fn stop<'a>(&'a self, phase: Phase, _: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::Flush => Some(Box::pin(self.erasures.finish())),
            _ => None,
        }
    }
}
