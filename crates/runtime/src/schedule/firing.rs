use catga_core::{Fault, NO_CONTEXT, Timestamp};

use super::{CheckedSchedule, LATE_MAX_MS, Missed, ScheduleRecord, key};
use crate::agenda::Agenda;
use crate::agenda::restore::RESUMED;
use crate::agenda::stored::{StoredContext, encode, read};
use crate::agenda::time::{Clock, Now, Time};
use crate::commit::Writes;
use crate::saga::SagaId;
use crate::sends::{self, SendRecord};

const MISSED_MAX: usize = 100;

/// A record more than this ahead of the leader's clock was written by a wrong clock.
const AHEAD_MAX_MS: u64 = 3_600_000;

impl CheckedSchedule {
    /// Sends the command at each occurrence, until the journal fails. The send and the record are one effect.
    pub(crate) async fn run(&self, agenda: &Agenda) -> Result<(), Fault> {
        let (committer, journal) = (&agenda.committer, &*agenda.committer.journal);
        let (key, resumed) = (key(&self.name), journal.watch_records(RESUMED));
        committer.agenda_activated().await;
        loop {
            let (offset, record) = read::<ScheduleRecord>(journal, &key).await?.unzip();
            let new =
                || ScheduleRecord { incarnation: journal.incarnation(), ..Default::default() };
            let mut record = record.unwrap_or_else(new);
            if agenda.holds(record.incarnation).await? {
                resumed.changed().await;
                continue;
            }
            let (now, mut writes) = (Now::of(committer), Writes::default());
            if !now.is_wall_confirmed {
                committer.confirm_wall().await;
                continue;
            }
            let now_ms = now.wall.as_millis();
            if record.upto_ms > now_ms + AHEAD_MAX_MS {
                let recorded = Timestamp::from_millis(record.upto_ms);
                tracing::warn!(schedule = self.name, %recorded, "a schedule is ahead of this clock; it continues from now");
                record.upto_ms = now_ms;
            } else if record.cron != self.cron.text {
                (record.cron, record.upto_ms) =
                    (self.cron.text.clone(), now_ms.max(record.upto_ms));
            } else {
                let next = self.cron.after(Timestamp::from_millis(record.upto_ms));
                let next = Time::new(Clock::Wall, next.map_or(u64::MAX, Timestamp::as_millis));
                if !now.has_reached(next) {
                    next.wait(committer).await;
                    continue;
                }
                agenda.warnings().due_schedules.insert(self.name.clone(), next.ms);
                self.wait_for_former(agenda, &record).await?;
                committer.confirm_wall().await;
                self.fire(agenda, &mut record, &mut writes)?;
            }
            writes.require(key.clone(), offset);
            writes.put(key.clone(), encode(&record));
            committer.commit_writes(writes, &NO_CONTEXT).await?;
            agenda.warnings().due_schedules.remove(&self.name);
        }
    }

    /// Waits until the former occurrence has run or is a dead letter, and until its saga has ended.
    async fn wait_for_former(&self, agenda: &Agenda, record: &ScheduleRecord) -> Result<(), Fault> {
        let journal = &*agenda.committer.journal;
        let (saga, send) =
            (SagaId::new(&record.command, &record.send, None), sends::key(&record.send));
        let watch = journal.watch_records(send.as_str());
        while read::<SendRecord>(journal, &send)
            .await?
            .is_some_and(|(_, send)| !send.is_dead_letter())
        {
            watch.changed().await;
        }
        let watch = journal.watch_records(saga.stream().as_str());
        if journal.record(saga.stream()).await?.is_some() {
            tracing::info!(schedule = self.name, %saga, "a schedule is due and waits for its former saga");
        }
        while journal.record(saga.stream()).await?.is_some() {
            watch.changed().await;
        }
        Ok(())
    }

    /// Moves the record past the next occurrence that is not skipped, and sends its command.
    fn fire(
        &self,
        agenda: &Agenda,
        record: &mut ScheduleRecord,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let committer = &agenda.committer;
        let (now, upto) = (Now::of(committer), Timestamp::from_millis(record.upto_ms));
        let count = if self.missed == Missed::All { MISSED_MAX } else { 1 };
        let Some(&at) = self.cron.last_between(upto, now.wall, count).first() else {
            return Ok(());
        };
        record.upto_ms = at.as_millis();
        let is_skipped =
            self.missed == Missed::None && now.wall.as_millis() > at.as_millis() + LATE_MAX_MS;
        if let Some(from) = self.cron.after(upto).filter(|first| is_skipped || *first != at) {
            tracing::warn!(schedule = self.name, %from, "a schedule skips missed occurrences");
        }
        if !is_skipped {
            let command = (&(self.make)(at)?).into();
            committer.check_size(&command).map_err(Fault::internal)?;
            let origin = format!("{}/{}", key(&self.name), at.as_millis());
            let send = SendRecord::new(committer, &origin, command, StoredContext::default());
            (record.last_ms, record.send) = (Some(at.as_millis()), send.id.clone());
            self.command.clone_into(&mut record.command);
            send.write(committer, &record.send, Some(now.ready()), writes);
        }
        Ok(())
    }
}
