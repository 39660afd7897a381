//! Retries and discards dead letters at a node, and follows the retries to their end.

use std::time::Duration;

use hyper::StatusCode;
use serde_json::json;
use tokio::time::sleep;

use super::PATH;
use super::progress::{self, Retried, Watched};
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, rejection};
use crate::operator::encoded;
use crate::output::printable;
use crate::{Done, Output};

/// The interval at which retried dead letters are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a retry may take: all attempts of one event with the waits between them.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// How long all the discards of one command may take, before it says that they wait.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The routes of a node that retry and discard dead letters.
pub(super) struct Queue {
    pub(super) api: NodeApi,
}

/// A dead letter that a command changes.
#[derive(Debug)]
pub(super) struct Chosen {
    pub(super) id: String,
    pub(super) version: u64,
    /// True if the operator has named the version.
    pub(super) is_pinned: bool,
    pub(super) watched: Watched,
}

/// What has become of the chosen dead letters.
#[derive(Default)]
struct Tally {
    done: usize,
    /// The retried jobs that are gone: done or rejected.
    ended: usize,
    /// A line for each letter that has changed by something else than this command.
    changed: Vec<String>,
    /// The id of the letter that has failed again.
    stopped_at: Option<String>,
}

impl Tally {
    /// Says how the retries have ended.
    fn retried(&self) -> String {
        let ended = format!("{} ended as done or rejected", self.ended);
        match (self.done, self.ended) {
            (delivered, 0) => format!("{delivered} delivered"),
            (0, _) => ended,
            (delivered, _) => format!("{delivered} delivered, {ended}"),
        }
    }

    fn text(&self, headline: &str) -> String {
        self.changed.iter().fold(printable(headline), |text, line| text + "\n" + &printable(line))
    }
}

impl Chosen {
    pub(super) fn new(id: String, version: u64, attempts: u32, is_held: bool) -> Self {
        let watched = match id.strip_prefix("send:") {
            Some(name) => Watched::Job { name: name.to_owned(), version, is_held },
            None => Watched::Event { attempts },
        };
        Self { id, version, is_pinned: false, watched }
    }

    /// The path and the query of a request for this dead letter. `end` follows the path, and `condition` holds for an
    /// event.
    fn target(&self, end: &str, condition: &str) -> String {
        // An id may contain slashes, which a proxy decodes or refuses in a path.
        let path = format!("{PATH}/-{end}?id={}", encoded(&self.id));
        match self.watched {
            // A job always has its version, since another dead job may have taken its name since the listing.
            Watched::Job { .. } => path + &self.version_condition(),
            Watched::Event { .. } => path + condition,
        }
    }

    fn version_condition(&self) -> String {
        format!("&version={}", self.version)
    }
}

impl Queue {
    /// Sends the request for the dead letter `id`. Returns false, and notes why, if the node refuses it for this dead
    /// letter only: it has changed or is gone, or no node runs its subscriber.
    async fn change(
        &mut self,
        id: &str,
        call: Call,
        tally: &mut Tally,
    ) -> Result<bool, CommandError> {
        let answer = self.api.send_as_operator(call).await?;
        match answer.status {
            StatusCode::ACCEPTED => return Ok(true),
            StatusCode::CONFLICT | StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST => {
                tally.changed.push(format!("{id}: {}", rejection(&answer)));
            }
            _ => return Err(rejection(&answer)),
        }
        Ok(false)
    }

    /// Discards those of `letters` that have not changed, or by `force` also the events that have.
    pub(super) async fn discard(
        &mut self,
        letters: &[Chosen],
        force: bool,
        output: Output,
    ) -> Done {
        if force && letters.iter().any(|letter| letter.is_pinned) {
            return Err("with --force, name the dead letters without `@`".into());
        }
        let mut tally = Tally::default();
        let mut events = Vec::new();
        for letter in letters {
            let condition =
                if force { "&force=true".to_owned() } else { letter.version_condition() };
            let call = Call::delete(letter.target("", &condition));
            if !self.change(&letter.id, call, &mut tally).await? {
                continue;
            }
            tally.done += 1;
            // A job is gone at once. An event is gone once its subscriber or table has read the request.
            if let Watched::Event { .. } = letter.watched {
                events.push(letter);
            }
        }

        let waiting = self.count_waiting_discards(&events).await?;
        let discarded = tally.done - waiting;
        let mut headline = format!("{discarded} discarded");
        if waiting > 0 {
            headline += &format!(
                ", {waiting} waiting: the discard is recorded, and takes effect once the source is resumed or can work"
            );
        }
        if force {
            headline += "; an attempt that was running may still complete";
        }
        let json = json!({ "discarded": discarded, "waiting": waiting, "changed": tally.changed });
        output.write(&json, || tally.text(&headline))?;
        Ok(tally.changed.is_empty())
    }

    /// Waits a moment for the discards of `events`, and counts those that have not taken effect.
    async fn count_waiting_discards(&mut self, events: &[&Chosen]) -> Result<usize, CommandError> {
        let mut polls = DISCARD_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis();
        let mut waiting = 0;
        for letter in events {
            loop {
                match progress::state(&mut self.api, &letter.id, &letter.watched).await? {
                    Retried::Discarded | Retried::Delivered => break,
                    Retried::Waiting if polls > 0 => {
                        polls -= 1;
                        sleep(POLL_INTERVAL).await;
                    }
                    _ => {
                        waiting += 1;
                        break;
                    }
                }
            }
        }
        Ok(waiting)
    }

    /// Retries `letters`, `rate` a second, until one fails again.
    pub(super) async fn retry(&mut self, letters: Vec<Chosen>, rate: u32, output: Output) -> Done {
        let count = letters.len();
        let mut tally = Tally::default();
        let mut waiting = Vec::new();
        let mut failed = None;
        // Wait for the first retry alone, to see whether the cause is gone.
        let mut room = 0;
        for letter in letters {
            let condition =
                if letter.is_pinned { letter.version_condition() } else { String::new() };
            let path = letter.target("/retry", &condition);
            if !self.change(&letter.id, Call::post(path, &()), &mut tally).await? {
                continue;
            }
            waiting.push(letter);
            failed = self.settle(&mut waiting, &mut tally, room).await?;
            if failed.is_some() {
                break;
            }
            room = rate as usize;
            sleep(Duration::from_secs(1) / rate).await;
        }
        if failed.is_none() {
            failed = self.settle(&mut waiting, &mut tally, 0).await?;
        }
        let Tally { done: delivered, ended, changed, stopped_at } = &tally;
        let json = json!({ "chosen": count, "delivered": delivered, "ended": ended, "failed": failed, "stoppedAt": stopped_at, "changed": changed });
        let mut text = tally.text(&match &failed {
            None => tally.retried(),
            Some(error) => format!("stopped after {} of {count}: {error}", delivered + ended),
        });
        if let Some(id) = stopped_at {
            text += &format!("\n{} has failed again", printable(id));
            if count > 1 {
                text +=
                    "; to go on, discard it, or retry the others by their ids from `letters list`";
            }
        }
        output.write(&json, || text)?;
        Ok(failed.is_none() && changed.is_empty())
    }

    /// Waits until at most `room` of the retried dead letters are `waiting`. Returns the error if one failed again.
    async fn settle(
        &mut self,
        waiting: &mut Vec<Chosen>,
        tally: &mut Tally,
        room: usize,
    ) -> Result<Option<String>, CommandError> {
        let mut polls = RETRY_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis();
        while waiting.len() > room {
            let mut failed = None;
            let mut is_held = false;
            for letter in std::mem::take(waiting) {
                match progress::state(&mut self.api, &letter.id, &letter.watched).await? {
                    Retried::Waiting => waiting.push(letter),
                    Retried::Held => is_held = true,
                    Retried::Delivered => tally.done += 1,
                    Retried::Ended => tally.ended += 1,
                    Retried::Discarded => {
                        let why =
                            "another operator has discarded it, so it may not have been delivered";
                        tally.changed.push(format!("{}: {why}", letter.id));
                    }
                    Retried::Failed(error) => {
                        failed = Some(error);
                        tally.stopped_at = Some(letter.id);
                    }
                }
            }
            if failed.is_some() {
                return Ok(failed);
            }
            if is_held {
                let why = "the work is paused or held: its retry is recorded, and runs after `subscribers resume`, \
                           `sends resume`, `resume`, or a start without CATGA_HOLD_JOBS";
                return Ok(Some(why.to_owned()));
            }
            polls -= 1;
            if polls == 0 {
                let why = "no retry has ended for 5 minutes, but they stay recorded; a rate limit or an open circuit \
                           breaker may delay them: see /health of each node";
                return Ok(Some(why.to_owned()));
            }
            if waiting.len() > room {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(None)
    }
}
