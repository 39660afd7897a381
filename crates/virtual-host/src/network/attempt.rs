//! Connections that are being established.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};

use super::connection::{Connection, Payload, Side, Socket};
use super::delivery::NO_ROOM_WAIT;
use super::machine::{BACKLOG_MAX, MachineId};
use super::sending::ended;
use super::state::{NetworkEvent, NetworkState};

/// A `connect` that has not returned yet.
pub(super) struct Attempt {
    from: (MachineId, u16),
    to: (MachineId, u16),
    step: Step,
    waker: Option<Waker>,
}

enum Step {
    /// The request is in flight.
    Requested,
    /// The response is in flight, with the id of the listener if there is one.
    Answered(Option<u64>),
    /// A cut blocks the request or the response, which is retransmitted after the heal.
    HeldBack,
    Done(io::Result<Socket>),
}

impl NetworkState {
    /// Begins to connect a process of `machine` with `address`. None if packets to the address are dropped:
    /// the attempt then never ends.
    pub(super) fn begin_attempt(
        &mut self,
        machine: MachineId,
        address: SocketAddr,
    ) -> io::Result<Option<u64>> {
        let Some(at) = self.addresses.locate(&self.machines, machine, address.ip())? else {
            return Ok(None);
        };
        let to = (at, address.port());
        let from = (machine, self.machines[machine].take_port()?);
        let number = self.next_id();
        let attempt = Attempt { from, to, step: Step::Requested, waker: None };
        self.attempts.insert(number, attempt);
        let latency = self.paths.draw_latency(from.0, to.0);
        self.schedule_in(latency, NetworkEvent::Attempt(number));
        Ok(Some(number))
    }

    pub(super) fn poll_attempt(
        &mut self,
        number: u64,
        cx: &Context<'_>,
    ) -> Poll<io::Result<Socket>> {
        if let Some(attempt) = self.attempts.get_mut(&number)
            && !matches!(attempt.step, Step::Done(_))
        {
            attempt.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        match self.attempts.remove(&number).map(|attempt| attempt.step) {
            Some(Step::Done(done)) => Poll::Ready(done),
            _ => Poll::Ready(Err(ended())),
        }
    }

    /// Removes an attempt, and closes its connection if it has one.
    pub(super) fn abandon_attempt(&mut self, number: u64) {
        let Some(attempt) = self.attempts.remove(&number) else { return };
        self.wakes.extend(attempt.waker);
        match attempt.step {
            Step::Done(Ok(socket)) => self.close(socket),
            Step::Done(Err(_)) => {}
            _ => self.machines[attempt.from.0].release_port(attempt.from.1),
        }
    }

    /// Abandons the attempts of the process on `machine`.
    pub(super) fn drop_attempts(&mut self, machine: MachineId) {
        let own = self.attempts.iter().filter(|(_, attempt)| attempt.from.0 == machine);
        let own: Vec<_> = own.map(|(number, _)| *number).collect();
        own.into_iter().for_each(|number| self.abandon_attempt(number));
    }

    /// Delivers the request or the response.
    pub(super) fn step_attempt(&mut self, number: u64) {
        let Some(attempt) = self.attempts.get(&number) else { return };
        let from = attempt.from;
        let to = attempt.to;
        match attempt.step {
            Step::Requested if !self.is_open(from.0, to.0) => self.hold_back_attempt(number),
            Step::Requested => {
                let listening = self.machines[to.0].listeners.get(&to.1);
                if listening.is_some_and(|listener| listener.backlog.len() >= BACKLOG_MAX) {
                    return self.schedule_in(NO_ROOM_WAIT, NetworkEvent::Attempt(number));
                }
                let answer = Step::Answered(listening.map(|listening| listening.id));
                self.set_step(number, answer);
                let latency = self.paths.draw_latency(to.0, from.0);
                self.schedule_in(latency, NetworkEvent::Attempt(number));
            }
            Step::Answered(_) if !self.is_open(to.0, from.0) => self.hold_back_attempt(number),
            Step::Answered(listener) => {
                let done = match listener {
                    Some(listener) => Ok(self.connected(from, to, listener)),
                    None => Err(self.refused(from, to)),
                };
                self.set_step(number, Step::Done(done));
            }
            Step::HeldBack | Step::Done(_) => {}
        }
    }

    fn set_step(&mut self, number: u64, step: Step) {
        if let Some(attempt) = self.attempts.get_mut(&number) {
            attempt.step = step;
            if matches!(attempt.step, Step::Done(_)) {
                self.wakes.extend(attempt.waker.take());
            }
        }
    }

    fn hold_back_attempt(&mut self, number: u64) {
        self.counts.held_back += 1;
        self.set_step(number, Step::HeldBack);
    }

    /// Retransmits the requests of attempts that were held in one of these directions.
    pub(super) fn release_attempts(&mut self, is_meant: impl Fn(MachineId, MachineId) -> bool) {
        let held = self.attempts.iter().filter(|(_, attempt)| {
            let from = attempt.from.0;
            let to = attempt.to.0;
            matches!(attempt.step, Step::HeldBack) && (is_meant(from, to) || is_meant(to, from))
        });
        let held: Vec<_> = held.map(|(n, attempt)| (*n, attempt.from.0, attempt.to.0)).collect();
        for (number, from, to) in held {
            self.set_step(number, Step::Requested);
            let delay = self.paths.draw_retransmission(from, to);
            self.schedule_in(delay, NetworkEvent::Attempt(number));
        }
    }

    /// Establishes the connection at the caller, and notifies the listener.
    fn connected(&mut self, from: (MachineId, u16), to: (MachineId, u16), listener: u64) -> Socket {
        let connection = self.next_id();
        self.counts.connects += 1;
        let source = &self.machines[from.0].name;
        let target = &self.machines[to.0].name;
        self.note(format_args!("connect #{connection} {source}:{} {target}:{}", from.1, to.1));
        self.connections.insert(connection, Connection::new(from, to));
        self.send(connection, Side::Caller, Payload::Established { listener });
        Socket { connection, side: Side::Caller }
    }

    fn refused(&mut self, from: (MachineId, u16), to: (MachineId, u16)) -> io::Error {
        self.machines[from.0].release_port(from.1);
        self.counts.refused += 1;
        let source = &self.machines[from.0].name;
        let target = &self.machines[to.0].name;
        self.note(format_args!("refused {source}:{} {target}:{}", from.1, to.1));
        let what = format!(
            "no process listens on {target}:{} ({})",
            to.1,
            self.machines[to.0].address(to.1)
        );
        io::Error::new(io::ErrorKind::ConnectionRefused, what)
    }
}
