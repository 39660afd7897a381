//! Lists the last erasures beside the backups when a node shuts down, so that a restore repeats them.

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
