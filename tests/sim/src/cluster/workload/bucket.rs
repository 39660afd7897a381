//! The bucket to which the leader sends scheduled backups. No crash of a machine harms it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use catga::{Backup, Backups, Builder};
use catga_host::{Files, Host};
use catga_journal::{DirectoryObjects, Objects};
use catga_testkit::VirtualHost;
use fastrand::Rng;

use super::WorkloadRun;

/// Its name, and the directory of its copy on a machine.
pub(super) const BUCKET: &str = "/bucket";

const INTERVAL: Duration = Duration::from_secs(2);

/// How many intervals the next backup may take. The clock of the last one may have been ahead.
const INTERVALS_MAX: u32 = 10;

pub(in crate::cluster) struct Bucket {
    server: Arc<VirtualHost>,
    backups: Backups,
}

impl Bucket {
    pub(super) fn new(server: Arc<VirtualHost>) -> Self {
        let objects = Arc::new(DirectoryObjects::new(server.files(), BUCKET));
        Self { server, backups: Backups::new(BUCKET).in_objects(objects) }
    }

    pub(in crate::cluster) fn schedule(&self, builder: Builder) -> Builder {
        builder.backup_every(INTERVAL, self.backups.clone())
    }

    /// Waits for a backup of all effects so far, and then returns any backup.
    pub(super) async fn choose(
        &self,
        run: WorkloadRun<'_>,
        rng: &mut Rng,
    ) -> Result<Backup, Box<dyn Error>> {
        let (counted, files) = (run.world().history.lock().last_offset(), self.server.files());
        for _ in 0..INTERVALS_MAX {
            if self.backups.newest(&files)?.is_some_and(|it| it.position.offset >= counted) {
                return Ok(rng
                    .choice(self.backups.list(&files)?.into_values())
                    .ok_or("it is empty")??);
            }
            self.server.sleep(INTERVAL).await;
        }
        Err(format!("no scheduled backup has the effects up to {counted}").into())
    }

    /// Copies all objects to the disk of a machine.
    pub(super) async fn download(&self, to: Arc<dyn Files>) -> Result<(), Box<dyn Error>> {
        let (disk, copy) = (self.server.disk(), DirectoryObjects::new(to, BUCKET));
        for path in disk.paths() {
            if let (Ok(name), Ok(bytes)) = (path.strip_prefix(BUCKET), disk.contents(&path))
                && path.extension().is_none_or(|it| it != "new")
            {
                copy.put(&name.to_string_lossy(), bytes.into()).await?;
            }
        }
        Ok(())
    }
}
