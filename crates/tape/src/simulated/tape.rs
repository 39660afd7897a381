use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use catga_vocabulary::NodeName;
use futures_util::stream::{self, StreamExt};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{LATENCY, Server, State, Stored};
use crate::{Ends, Records, StoreError, Tape, TapeProperties, WriteError};

/// How long a client waits for the answer to a write.
const WRITE_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct SimulatedTape {
    pub(super) server: Server,
    pub(super) client: NodeName,
    pub(super) incarnation: u64,
    /// Resolves when the last write without a delay has arrived, so that such writes keep their order.
    pub(super) last_write: Mutex<Option<oneshot::Receiver<()>>>,
}

impl Tape for SimulatedTape {
    fn write(
        &self,
        first: u64,
        mut records: Vec<Bytes>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let mut state = self.server.state();
        if let Err(error) = self.admit(&mut state, &records) {
            return Box::pin(ready(Err(WriteError::Rejected(error))));
        }
        let delay = state.delay(|faults| faults.delayed);
        let repeat = state.delay(|faults| faults.repeated);
        let mut is_answered = !state.happens(|faults| faults.answer_lost);
        if state.happens(|faults| faults.lost) {
            records.truncate(state.random() as usize % records.len().max(1));
            is_answered = false;
        }
        drop(state);
        let (arrived, arrival) = oneshot::channel::<()>();
        let before = delay.is_none().then(|| self.last_write.lock().replace(arrival)).flatten();
        let server = self.server.clone();
        let incarnation = self.incarnation;
        let (answer, answered) = oneshot::channel();
        let travel = async move {
            server.0.host.sleep(LATENCY + delay.unwrap_or_default()).await;
            if let Some(before) = before {
                let _ = before.await;
            }
            let result = server.change(|state| store(state, incarnation, first, &records));
            drop(arrived);
            server.0.host.sleep(LATENCY).await;
            if is_answered {
                let _ = answer.send(result);
            }
            if let Some(repeat) = repeat {
                server.0.host.sleep(repeat).await;
                let _ = server.change(|state| store(state, incarnation, first, &records));
            }
        };
        let host = self.server.0.host.clone();
        drop(host.spawn("simulated-write", Box::pin(travel)));
        Box::pin(async move {
            let answer = timeout(&*host, WRITE_TIMEOUT, answered).await.ok().and_then(Result::ok);
            answer.unwrap_or_else(|| Err(WriteError::Unknown("the server did not answer".into())))
        })
    }

    fn read(&self, after: u64) -> Records {
        let reader = Reader {
            server: self.server.clone(),
            client: self.client.clone(),
            incarnation: self.incarnation,
            restarts: self.server.state().restarts,

            place: after,
            arrived: after,
        };
        let next = |reader: Option<Reader>| async {
            let mut reader = reader?;
            let next = reader.next().await;
            let rest = next.is_ok().then_some(reader);
            Some((next, rest))
        };
        stream::unfold(Some(reader), next).boxed()
    }

    fn ends(&self) -> BoxFuture<'_, Result<Ends, StoreError>> {
        let ends = |state: &mut State| Ok(state.tape(self.incarnation)?.ends());
        Box::pin(self.server.round_trip(&self.client, ends))
    }

    fn confirm_end(&self) -> Option<BoxFuture<'static, Result<u64, StoreError>>> {
        if !self.server.state().confirms_ends {
            return None;
        }
        let server = self.server.clone();
        let client = self.client.clone();
        let incarnation = self.incarnation;
        Some(Box::pin(async move {
            let end = |state: &mut State| Ok(state.tape(incarnation)?.ends().last);
            let end = server.round_trip(&client, end).await;
            // Other nodes may claim and write while the answer travels.
            let delay = server.state().delay(|faults| faults.delayed);
            if let Some(delay) = delay {
                server.0.host.sleep(delay).await;
            }
            end
        }))
    }

    fn cut(&self, below: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        let cut =
            move |state: &mut State| state.tape(self.incarnation).map(|tape| cut(tape, below));
        Box::pin(self.server.round_trip(&self.client, cut))
    }

    fn properties(&self) -> TapeProperties {
        self.server.state().properties
    }
}

impl SimulatedTape {
    fn admit(&self, state: &mut State, records: &[Bytes]) -> Result<(), StoreError> {
        state.check_reach(&self.client)?;
        if records.iter().any(|record| record.len() > state.properties.record_bytes_max) {
            return Err(StoreError::Unusable("the record is too large".to_owned()));
        }
        if state.happens(|faults| faults.refused) {
            return Err(StoreError::Unavailable("the simulated server is busy".to_owned()));
        }
        state.rejection.clone().map_or(Ok(()), Err)
    }
}

fn store(
    state: &mut State,
    incarnation: u64,
    first: u64,
    records: &[Bytes],
) -> Result<(), WriteError> {
    let tape = state.tape(incarnation).map_err(WriteError::Rejected)?;
    if first != tape.ends().last + 1 {
        state.counts.taken += 1;
        return Err(WriteError::Taken);
    }
    tape.records.extend_from_slice(records);
    state.counts.stored += 1;
    Ok(())
}

pub(super) fn cut(tape: &mut Stored, below: u64) {
    tape.first = tape.first.max(below.min(tape.ends().last));
}

struct Reader {
    server: Server,
    client: NodeName,
    incarnation: u64,
    restarts: u64,

    place: u64,
    /// The last place whose simulated latency has elapsed.
    arrived: u64,
}

impl Reader {
    async fn next(&mut self) -> Result<(u64, Bytes), StoreError> {
        loop {
            let (last, record) =
                self.server.0.state.wait_for(|state| self.look(state).transpose()).await?;
            if self.place < self.arrived {
                self.place += 1;
                return Ok((self.place, record));
            }
            self.server.0.host.sleep(LATENCY).await;
            self.arrived = last;
        }
    }

    /// The end of the tape and the next record, if there is one.
    fn look(&self, state: &mut State) -> Result<Option<(u64, Bytes)>, StoreError> {
        state.check_reach(&self.client)?;
        let is_due = self.place < self.arrived;
        if state.restarts != self.restarts || (is_due && state.happens(|faults| faults.read_broken))
        {
            return Err(StoreError::Unavailable("the connection was lost".to_owned()));
        }
        if state.without_records.contains(&self.client) {
            return Ok(None);
        }
        let tape = state.tape(self.incarnation)?;
        if self.place + 1 < tape.first {
            return Err(StoreError::Missing(format!("place {} was cut", self.place + 1)));
        }
        Ok(tape.records.get(self.place as usize).map(|record| (tape.ends().last, record.clone())))
    }
}
