//! Reads the records of one partition for an inbox, and reports the backlog.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use catga_broker::{Bookmark, Entry, Reading, Readings, Unavailable};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::{iter, try_unfold};
use tokio::sync::watch;

use crate::KafkaTopic;
use crate::fetch_loop::Fetched;
use crate::fetcher::Claim;
use crate::proof::{self, Comparison};
use crate::survey::{Survey, Surveyor, stopped};

/// How long records may wait while the consumer does not advance. librdkafka retries most failures in silence.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Reads one partition.
pub(crate) struct PartitionReader {
    topic: KafkaTopic,
    number: usize,
    /// Keeps `surveys` coming.
    _surveyor: Arc<Surveyor>,
    surveys: watch::Receiver<Option<Arc<Survey>>>,
    /// None until a record is wanted: a caller may only ask for the backlog.
    claim: Option<Claim>,
    /// Records before this offset are removed or skipped.
    floor: u64,
    /// The offset of the next record, and its proof.
    next: Bookmark,
    /// The offset that was last reported to the inbox.
    reported_offset: u64,
    /// No committed record lies between `next` and this offset.
    passed: u64,
    /// True if the last news of the consumer was the end of the committed records.
    is_at_end: bool,
    /// Since when the partition has unread records, and the consumer has neither returned one nor advanced.
    silent_since: Option<Instant>,
    /// The position of the consumer at the last survey. It also advances over aborted records, which are not returned.
    position: Option<i64>,
    /// The high watermark of the last survey.
    end: u64,
    /// The backlog that was last reported to the inbox.
    reported_backlog: u64,
}

impl PartitionReader {
    /// Reads from `from`, or from the offset of `skip_to` if that is later.
    pub(crate) async fn open(
        topic: &KafkaTopic,
        number: usize,
        from: Bookmark,
    ) -> Result<Readings, Unavailable> {
        let surveyor = topic.surveyor()?;
        let offsets = surveyor.fresh().await?.offsets(number)?;
        let first = offsets.start;
        let end = offsets.end;
        let name = name(topic, number);
        let skip_to = topic.first_offsets.get(&number).copied().unwrap_or_default();
        if from.offset > end {
            return Err(Unavailable::beyond_end(name, from.offset, end));
        }
        if skip_to > end {
            let why = format!("{name} ends at offset {end}, before that of `skip_to`");
            return Err(Unavailable::new(why));
        }
        let wanted = proof::first_wanted(from).max((skip_to > 0).then_some(skip_to));
        let removed = wanted.filter(|wanted| *wanted < first).map(|_| first);
        let begun = wanted.is_none().then(|| Reading::Adopted(proof::of_beginning(first)));
        let floor = first.max(skip_to);
        let next = if from.offset > floor { from } else { Bookmark { offset: floor, proof: 0 } };
        let mut surveys = surveyor.latest.clone();
        surveys.mark_unchanged();
        let reader = Self {
            topic: topic.clone(),
            number,
            _surveyor: surveyor,
            surveys,
            claim: None,
            floor,
            next,
            reported_offset: removed.unwrap_or(from.offset),
            passed: 0,
            is_at_end: false,
            silent_since: None,
            position: None,
            end,
            reported_backlog: end.saturating_sub(next.offset),
        };
        let news = removed.map(Reading::Removed).or(begun);
        let opening = [Reading::Waiting(reader.reported_backlog)].into_iter().chain(news);
        Ok(iter(opening.map(Ok)).chain(try_unfold(reader, Self::unfold)).boxed())
    }

    async fn unfold(mut self) -> Result<Option<(Reading, Self)>, Unavailable> {
        loop {
            let Some(claim) = &mut self.claim else {
                let number = i32::try_from(self.number).map_err(Unavailable::new)?;
                self.claim = Some(self.topic.clients.fetchers.claim(&self.topic, number)?);
                self.rewind();
                continue;
            };
            let news = match select(pin!(claim.next()), pin!(self.surveys.changed())).await {
                Either::Left((fetched, _)) => Some(fetched),
                Either::Right((changed, _)) => changed.map(|()| None).map_err(|_| stopped())?,
            };
            let reading = match news {
                Some(fetched) => self.take(fetched)?,
                None => self.surveyed()?,
            };
            if let Some(reading) = reading.or_else(|| self.changed_backlog()) {
                return Ok(Some((reading, self)));
            }
        }
    }

    /// Fetches again from the record that proves the bookmark. A record that the broker has removed proves nothing.
    fn rewind(&mut self) {
        let witness = proof::witness(self.next).filter(|offset| *offset >= self.floor);
        if let Some(claim) = &mut self.claim {
            claim.seek(witness.unwrap_or(self.next.offset));
        }
        self.is_at_end = false;
        self.silent_since = None;
    }

    fn take(&mut self, fetched: Fetched) -> Result<Option<Reading>, Unavailable> {
        self.is_at_end = false;
        self.silent_since = None;
        match fetched {
            Fetched::Record { offset, proof, .. } if offset < self.next.offset => {
                return self.compare(offset, proof);
            }
            Fetched::Record { offset, message, proof } => {
                self.next = Bookmark { offset: offset.saturating_add(1), proof };
                self.reported_backlog = self.behind();
                self.reported_offset = self.next.offset;
                let entry = Entry { offset, behind: self.reported_backlog, message: *message };
                return Ok(Some(Reading::entry(entry, proof)));
            }
            Fetched::End(offset) => {
                self.passed = offset;
                self.is_at_end = true;
            }
            Fetched::Doubt => self.rewind(),
            Fetched::Failed(why) => return Err(self.failed(&why)),
        }
        Ok(None)
    }

    fn compare(&mut self, offset: u64, proof: u64) -> Result<Option<Reading>, Unavailable> {
        match proof::compare(self.next, offset, proof) {
            Comparison::Same => Ok(None),
            Comparison::Unknown => {
                self.next.proof = proof;
                Ok(Some(Reading::Adopted(proof)))
            }
            Comparison::Different => {
                let from = self.next.offset;
                Err(Unavailable::diverged(name(&self.topic, self.number), from, from, 0))
            }
        }
    }

    /// Called after a survey, when no record is at hand.
    fn surveyed(&mut self) -> Result<Option<Reading>, Unavailable> {
        let offsets = self.surveys.borrow().as_ref().ok_or_else(stopped)?.offsets(self.number)?;
        self.floor = self.floor.max(offsets.start);
        let position = self.claim.as_ref().and_then(Claim::position);
        let has_advanced = std::mem::replace(&mut self.position, position) < position;
        if has_advanced || self.behind() == 0 {
            self.silent_since = None;
        } else if self.silent_since.get_or_insert_with(Instant::now).elapsed() > SILENCE_MAX {
            if !self.is_at_end {
                self.claim.iter().for_each(Claim::retire);
                return Err(self.failed("records wait, and the broker returns none"));
            }
            // If a transaction is open, the consumer finds the same end again.
            self.rewind();
        }
        // Move the inbox past markers and aborted records, so that their removal does not count as a loss.
        if !self.is_at_end || self.passed <= self.reported_offset {
            return Ok(None);
        }
        if self.passed > self.next.offset {
            self.next = proof::moved(self.next, self.passed);
        }
        self.reported_offset = self.next.offset;
        Ok(Some(Reading::Passed(self.next)))
    }

    fn changed_backlog(&mut self) -> Option<Reading> {
        let behind = self.behind();
        (std::mem::replace(&mut self.reported_backlog, behind) != behind)
            .then_some(Reading::Waiting(behind))
    }

    /// The offsets that follow, also those of markers and of open transactions.
    fn behind(&mut self) -> u64 {
        let latest = self.surveys.borrow().as_ref().map(|survey| survey.offsets(self.number));
        self.end = latest.and_then(Result::ok).map_or(self.end, |offsets| offsets.end);
        self.end.saturating_sub(self.next.offset.max(self.passed))
    }

    fn failed(&self, why: &str) -> Unavailable {
        let partition = self.number;
        let offset = self.next.offset;
        Unavailable::new(format!("cannot read partition {partition} at offset {offset}: {why}"))
    }
}

fn name(topic: &KafkaTopic, number: usize) -> String {
    format!("partition {number} of {}", topic.name)
}
