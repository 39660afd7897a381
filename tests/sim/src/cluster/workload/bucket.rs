//! The bucket to which the leader sends scheduled backups. No crash of a machine harms it.

mod objects;

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga::admin::{Backup, Backups};
use catga::tools::Which;
use catga::{Builder, Timestamp};
use catga_host::{Files, Host};
use catga_journal::{DirectoryObjects, Objects};
use catga_vocabulary::NodeName;
use fastrand::Rng;

pub(super) use self::objects::BucketFault;
use self::objects::SimObjects;
use super::deployment::RESTORED;
use crate::invariants::has_secret;
use crate::workload::world::World;

/// Its name, and the directory of its copy on a machine.
pub(super) const BUCKET: &str = "/bucket";

const INTERVAL: Duration = Duration::from_secs(2);

/// How many intervals the next backup may take. The clock of the last one may have been ahead.
const INTERVALS_MAX: u32 = 10;

pub(in crate::cluster) struct Bucket {
    world: Arc<World>,
    objects: Arc<SimObjects>,
    backups: Backups,
    /// The last backup before the power cut of all nodes. It is the most likely one to reuse the copy of a view.
    last_before_restart: OnceLock<Backup>,
}

impl Bucket {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let objects = Arc::new(SimObjects::new(world));
        let backups = Backups::new(BUCKET).in_objects(objects.clone());
        Self { world: Arc::clone(world), objects, backups, last_before_restart: OnceLock::new() }
    }

    pub(in crate::cluster) fn schedule(&self, builder: Builder) -> Builder {
        builder.backup_every(INTERVAL, self.backups.clone())
    }

    pub(super) fn set_fault(&self, fault: BucketFault) {
        self.objects.set_fault(fault);
    }

    pub(super) fn note_restart(&self) {
        if let Ok(Some(newest)) = self.backups.newest(&self.world.host.files()) {
            self.last_before_restart.get_or_init(|| newest);
        }
    }

    /// Waits for a backup of all effects so far, verifies all backups, and then returns one of them.
    pub(super) async fn choose(&self, rng: &mut Rng) -> Result<Backup, Box<dyn Error>> {
        let (counted, files) = (self.world.history.lock().last_offset(), self.world.host.files());
        for _ in 0..INTERVALS_MAX {
            if self.backups.newest(&files)?.is_some_and(|it| it.position.offset >= counted) {
                self.verify(&files)?;
                let all = self.backups.list(&files)?.into_values();
                let chosen = rng.choice(all).ok_or("it is empty")??;
                let chosen =
                    self.last_before_restart.get().filter(|_| rng.bool()).unwrap_or(&chosen);
                // An operator chooses by the time.
                let before = Which::Before(Timestamp::from_millis(chosen.at.as_millis() + 1));
                return Ok(self.backups.whole(&files, before)?.backup());
            }
            self.world.host.sleep(INTERVAL).await;
        }
        Err(format!("no scheduled backup has the effects up to {counted}").into())
    }

    fn verify(&self, files: &Arc<dyn Files>) -> Result<(), Box<dyn Error>> {
        if let Some(report) = self.backups.verify(files)?.iter().find(|it| it.found.is_err()) {
            return Err(format!("{report:?}").into());
        }
        match self.objects.contents().iter().find(|(_, bytes)| has_secret(bytes)) {
            Some((name, _)) => Err(format!("{name} has personal data in the clear").into()),
            None => Ok(()),
        }
    }

    /// Restores a backup straight from the bucket, as the node `name` on the machine `host`.
    pub(super) async fn restore(
        &self,
        host: &Arc<dyn Host>,
        which: Which,
        name: String,
    ) -> Result<(), Box<dyn Error>> {
        let whole = self.backups.whole(&host.files(), which)?;
        catga_raft::restore(host, &whole, RESTORED.as_ref(), &NodeName::new(name)).await?;
        Ok(())
    }

    /// Copies all objects to the disk of a machine.
    pub(super) async fn download(&self, to: Arc<dyn Files>) -> Result<(), Box<dyn Error>> {
        let copy = DirectoryObjects::new(to, BUCKET);
        for (name, bytes) in self.objects.contents() {
            copy.put(&name, bytes).await?;
        }
        Ok(())
    }
}
