//! The last scheduled backup, which a node makes while it shuts down.
//!
//! Each member tries, not only the leader: when a cluster stops one node after the other, the last one has no quorum.

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::Ancestry;

use super::gate::lacks_volume;
use super::refusal::{Refusal, unrelated};
use super::{BackupMaker, may_be_copy, may_pass_for_original, on_thread, prepare};
use crate::{BackupError, Backups};

/// How long a shutdown waits for its backup.
const LAST_BACKUP_WAIT: Duration = Duration::from_secs(15);

/// The pause while another member makes its last backup.
const RETRY_AFTER: Duration = Duration::from_millis(200);

impl BackupMaker {
    /// Adds what this node has applied to the scheduled backups, unless they have it or are failing.
    pub(crate) async fn make_last(&self) {
        let node = &self.commands.node;
        let Some(into) = self.scheduled.get() else { return };
        let has_failed =
            node.journal.failure().is_some() || self.commands.ids.superseded.initialized();
        if has_failed || !self.is_schedule_working() {
            return;
        }

        let attempts = async {
            let _no_other_backup = self.schedule_lock.write().await;
            loop {
                match self.add_unless_current(into).await {
                    Err(BackupError::InUse { .. }) => node.host.sleep(RETRY_AFTER).await,
                    ended => return ended.map_err(|error| error.to_string()),
                }
            }
        };
        let too_slow = || format!("it has not ended within {LAST_BACKUP_WAIT:?}");
        let made = timeout(&*node.host, LAST_BACKUP_WAIT, attempts).await;
        if let Err(why) = made.unwrap_or_else(|_| Err(too_slow())) {
            tracing::error!(
                why,
                dir = %into.dir().display(),
                "no last backup was made: keep the data directory, or save it with `backup --stopped`"
            );
        }
    }

    async fn add_unless_current(&self, into: &Backups) -> Result<(), BackupError> {
        let commands = &self.commands;
        let node = &commands.node;
        let journal = &*node.journal;
        if may_pass_for_original(commands).await? {
            return Ok(());
        }
        let ancestry = Ancestry::read(journal).await?;
        let survey = {
            let backups = into.clone();
            let files = node.host.files();
            let ancestry = ancestry.clone();
            on_thread(&*node.host, async move { backups.survey(&files, Some(&ancestry)) }).await?
        };

        // This is also the case of a member that lags behind the backups.
        let is_new = false;
        if lacks_volume(into, &survey)
            || Refusal::find(journal, &ancestry, &survey, is_new).await?.is_some()
        {
            return Ok(());
        }
        let applied = journal.applied().get();
        let mut into = into.clone().thinned();
        match &survey.own {
            Some(own) if survey.waiver(own, ancestry.incarnation).is_some() => {}
            Some(own) if own.position.offset >= applied => return Ok(()),
            Some(_) => into = into.only_advancing(),
            None if unrelated(journal, &ancestry, &survey)?.is_some() => return Ok(()),
            None if survey.newest.is_some() && may_be_copy(commands).await? => return Ok(()),
            None => {}
        }
        let into = prepare(commands, into).await?;
        Arc::clone(&self.views).back_up(into, applied).await.map(drop)
    }
}
