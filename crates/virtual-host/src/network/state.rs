//! Runs the connections of the simulated network: establishes them, sends and delivers their data, and closes them.

use std::collections::BTreeMap;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{fmt, io};

use fastrand::Rng;
use tokio::io::ReadBuf;
use tokio::time::Instant;

use super::connection::{
    Ack, CHUNK_BYTES, Connection, EndState, Payload, Segment, Side, Socket, WINDOW_BYTES,
};
use super::counts::Counts;
use super::machine::{BACKLOG_MAX, Machine, MachineId};
use super::names::{AddressPool, NameService};
use super::paths::Paths;
use crate::Trace;

/// A reader acknowledges when it has read this much, like TCP.
const ACK_BYTES: usize = WINDOW_BYTES / 4;

/// The delay of a retry after a full backlog: the first retransmission timeout of TCP.
const NO_ROOM_WAIT: Duration = Duration::from_secs(1);

/// The state of a [`SimNetwork`](super::SimNetwork), behind its lock.
pub(super) struct NetworkState {
    pub(super) trace: Trace,
    pub(super) counts: Counts,
    pub(super) paths: Paths,
    pub(super) machines: Vec<Machine>,
    pub(super) name_service: NameService,
    pub(super) addresses: AddressPool,
    pub(super) attempts: BTreeMap<u64, Attempt>,
    pub(super) connections: BTreeMap<u64, Connection>,
    /// Ordered by time, and then by the order in which they were scheduled.
    events: BTreeMap<(Instant, u64), NetworkEvent>,
    /// The last id that was assigned.
    last_id: u64,
    /// The waker of the event loop; `armed` is the deadline of its timer.
    event_loop: Option<Waker>,
    armed: Option<Instant>,
    /// Woken after the lock is released, because the woken tasks may lock it.
    pub(super) wakes: Vec<Waker>,
    /// The deliveries since the last line of the trace.
    pub(super) deliveries: Deliveries,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum NetworkEvent {
    /// Delivers the segments of this end that are due.
    Deliver(u64, Side),
    /// Delivers an acknowledgement to this end.
    Ack(u64, Side),
    /// Continues a connection attempt.
    Attempt(u64),
}

/// A summary of deliveries, for one line of the trace.
#[derive(Default)]
pub(super) struct Deliveries {
    chunks: u64,
    bytes: u64,
    /// A hash of their connections and sizes.
    hash: u64,
}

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
    pub(super) fn new(seed: u64, trace: Trace) -> Self {
        Self {
            trace,
            counts: Counts::default(),
            paths: Paths::new(Rng::with_seed(seed)),
            machines: Vec::new(),
            name_service: NameService::default(),
            addresses: AddressPool::default(),
            attempts: BTreeMap::new(),
            connections: BTreeMap::new(),
            events: BTreeMap::new(),
            last_id: 0,
            event_loop: None,
            armed: None,
            wakes: Vec::new(),
            deliveries: Deliveries::default(),
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<MachineId> {
        self.machines.iter().position(|machine| &*machine.name == name)
    }

    /// Returns a unique id.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// True if a segment that is sent now would be delivered.
    pub(super) fn is_open(&self, from: MachineId, to: MachineId) -> bool {
        self.machines[to].is_up && !self.paths.is_cut(from, to)
    }

    fn schedule(&mut self, due: Instant, event: NetworkEvent) {
        let number = self.next_id();
        self.events.insert((due, number), event);
        if self.armed.is_none_or(|armed| due < armed) {
            self.wakes.extend(self.event_loop.take());
        }
    }

    fn schedule_in(&mut self, delay: Duration, event: NetworkEvent) {
        self.schedule(Instant::now() + delay, event);
    }

    /// Processes all due events, and returns the time of the next. Scheduling an earlier event wakes `event_loop`.
    pub(super) fn run_due(&mut self, event_loop: &Waker) -> Option<Instant> {
        let now = Instant::now();
        // New events are not earlier, so they need not wake the event loop.
        self.armed = Some(now);
        while let Some(next) = self.events.first_entry() {
            if next.key().0 > now {
                break;
            }
            match next.remove() {
                NetworkEvent::Deliver(connection, side) => self.deliver(connection, side, now),
                NetworkEvent::Ack(connection, side) => self.receive_ack(connection, side),
                NetworkEvent::Attempt(attempt) => self.step_attempt(attempt),
            }
        }
        self.trace_deliveries();
        self.event_loop = Some(event_loop.clone());
        self.armed = self.events.keys().next().map(|(due, _)| *due);
        self.armed
    }

    fn trace_deliveries(&mut self) {
        let Deliveries { chunks, bytes, hash } = std::mem::take(&mut self.deliveries);
        if chunks > 0 {
            self.trace.note(format_args!("{chunks} chunks, {bytes} bytes, {hash:016x}"));
        }
    }

    pub(super) fn note(&self, what: fmt::Arguments<'_>) {
        self.trace.note(what);
    }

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
    fn step_attempt(&mut self, number: u64) {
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
    fn release_attempts(&mut self, is_meant: impl Fn(MachineId, MachineId) -> bool) {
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

    /// The state of an end; an error if its process no longer has it open.
    fn state(&self, socket: Socket) -> io::Result<EndState> {
        match self.connections.get(&socket.connection).map(|open| open.end(socket.side).state) {
            Some(state @ (EndState::Open | EndState::Reset { .. })) => Ok(state),
            _ => Err(ended()),
        }
    }

    pub(super) fn poll_read(
        &mut self,
        socket: Socket,
        cx: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let state = self.state(socket)?;
        let Socket { connection, side } = socket;
        let open = self.connections.get_mut(&connection).ok_or_else(ended)?;
        let end = open.end_mut(side);
        if !end.received.is_empty() || buffer.remaining() == 0 {
            let (front, _) = end.received.as_slices();
            let read = front.len().min(buffer.remaining());
            buffer.put_slice(&front[..read]);
            end.received.drain(..read);
            open.pipe(side.other()).read_bytes += read;
            self.send_ack(connection, side.other());
            return Poll::Ready(Ok(()));
        }
        // Data and an EOF that arrived before a reset are still returned.
        if end.eof {
            return Poll::Ready(Ok(()));
        }
        if state != EndState::Open {
            return Poll::Ready(Err(ConnectionReset.into()));
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn poll_write(
        &mut self,
        socket: Socket,
        cx: &Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let state = self.state(socket)?;
        let Socket { connection, side } = socket;
        let open = self.connections.get_mut(&connection).ok_or_else(ended)?;
        match state {
            EndState::Reset { after_eof: false } => {
                return Poll::Ready(Err(ConnectionReset.into()));
            }
            EndState::Reset { after_eof: true } => return Poll::Ready(Err(BrokenPipe.into())),
            _ if open.pipe(side).sent_fin => return Poll::Ready(Err(BrokenPipe.into())),
            _ => {}
        }
        let room = WINDOW_BYTES - open.pipe(side).unacked_bytes;
        let fits = data.len().min(room);
        if fits == 0 && !data.is_empty() {
            open.end_mut(side).writer = Some(cx.waker().clone());
            self.counts.waits += 1;
            return Poll::Pending;
        }
        open.pipe(side).unacked_bytes += fits;
        for chunk in data[..fits].chunks(CHUNK_BYTES) {
            self.send_data(connection, side, chunk);
        }
        Poll::Ready(Ok(fits))
    }

    pub(super) fn shut_down(&mut self, socket: Socket) -> io::Result<()> {
        if self.state(socket)? != EndState::Open {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.send_fin(socket.connection, socket.side);
        Ok(())
    }

    /// Sends a chunk. It is added to the last segment if that was sent at the same time, or may be split in
    /// two.
    fn send_data(&mut self, connection: u64, side: Side, chunk: &[u8]) {
        let now = Instant::now();
        let last = self.connections.get_mut(&connection).map(|open| open.pipe(side));
        let last = last.and_then(|pipe| pipe.segments.back_mut());
        if let Some(Segment { sent, what: Payload::Data(data), .. }) = last
            && *sent == now
            && data.len() + chunk.len() <= CHUNK_BYTES
        {
            return data.extend_from_slice(chunk);
        }
        let split = self.paths.draw_split(chunk.len());
        self.counts.splits += u64::from(split.is_some());
        let (first, second) = chunk.split_at(split.unwrap_or(chunk.len()));
        self.send(connection, side, Payload::Data(first.to_vec()));
        if !second.is_empty() {
            self.send(connection, side, Payload::Data(second.to_vec()));
        }
    }

    fn send_fin(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        if !std::mem::replace(&mut open.pipe(side).sent_fin, true) {
            self.send(connection, side, Payload::Fin);
        }
    }

    fn send_reset(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        if !std::mem::replace(&mut open.pipe(side).sent_reset, true) {
            self.send(connection, side, Payload::Reset);
        }
    }

    fn send(&mut self, connection: u64, side: Side, what: Payload) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (from, to) = open.direction(side);
        let now = Instant::now();
        let mut due = now + self.paths.draw_latency(from, to);
        let pipe = open.pipe(side);
        if let Some(last) = pipe.segments.back() {
            due = due.max(last.due);
        }
        pipe.segments.push_back(Segment { sent: now, due, what });
        if pipe.is_held_back {
            self.counts.held_back += 1;
        } else if !std::mem::replace(&mut pipe.is_scheduled, true) {
            self.schedule(due, NetworkEvent::Deliver(connection, side));
        }
    }

    /// Acknowledges the bytes read from the writer `side`, once they reach `ACK_BYTES`.
    fn send_ack(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (writer, reader) = open.direction(side);
        let pipe = open.pipe(side);
        if pipe.ack == Ack::None && pipe.read_bytes >= ACK_BYTES {
            pipe.ack = Ack::InFlight(std::mem::take(&mut pipe.read_bytes));
            let latency = self.paths.draw_latency(reader, writer);
            self.schedule_in(latency, NetworkEvent::Ack(connection, side));
        }
    }

    /// Delivers the segments of `side` that are due, or holds them if the direction is blocked.
    fn deliver(&mut self, connection: u64, side: Side, now: Instant) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        open.pipe(side).is_scheduled = false;
        let (from, to) = open.direction(side);
        loop {
            let is_open = self.is_open(from, to);
            let Some(open) = self.connections.get_mut(&connection) else { return };
            let pipe = open.pipe(side);
            let Some(due) = pipe.segments.front().map(|first| first.due) else { return };
            if due > now {
                pipe.is_scheduled = true;
                return self.schedule(due, NetworkEvent::Deliver(connection, side));
            }
            if !is_open {
                return self.hold_back(connection, side);
            }
            let segment = pipe.segments.pop_front().map(|first| first.what);
            let later = segment.and_then(|what| self.arrive(connection, side, what));
            if let Some(what) = later
                && let Some(open) = self.connections.get_mut(&connection)
            {
                let due = now + NO_ROOM_WAIT;
                open.pipe(side).segments.push_front(Segment { sent: now, due, what });
            }
        }
    }

    /// Holds back all segments of `side`.
    fn hold_back(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        open.pipe(side).is_held_back = true;
        self.counts.held_back += open.pipe(side).segments.len() as u64;
        if open.end(side).state == EndState::PoweredOff {
            self.drop_held_back(connection, side);
        }
    }

    /// Drops the held segments of a machine that has lost power, because nothing retransmits them. Only a
    /// reset is repeated, whenever the other end tries again.
    pub(super) fn drop_held_back(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let is_reset = |segment: &Segment| matches!(segment.what, Payload::Reset);
        open.pipe(side).segments.retain(is_reset);
        let other = open.end_mut(side.other());
        if other.state == EndState::Accepting {
            other.state = EndState::Closed;
        }
        self.forget_if_over(connection);
    }

    /// Delivers a segment of `side` to the other end. Returns it if the backlog is full.
    fn arrive(&mut self, connection: u64, side: Side, what: Payload) -> Option<Payload> {
        let open = self.connections.get_mut(&connection)?;
        let other = side.other();
        let end = open.end_mut(other);
        match (what, end.state) {
            (Payload::Established { listener }, _) => {
                return self.establish(connection, other, listener);
            }
            (Payload::Data(data), EndState::Open) => {
                end.received.extend(&data);
                self.wakes.extend(end.reader.take());
                self.counts.chunks += 1;
                self.counts.bytes += data.len() as u64;
                self.deliveries.add(connection, side, data.len());
            }
            (Payload::Fin, EndState::Open) => {
                end.eof = true;
                self.wakes.extend(end.reader.take());
                self.note(format_args!("end #{connection} {side:?}"));
            }
            // Both ends have closed.
            (Payload::Fin, EndState::Closed) => {}
            (Payload::Data(_) | Payload::Fin, EndState::Reset { .. }) => {}
            (Payload::Data(_) | Payload::Fin, _) => self.send_reset(connection, other),
            (Payload::Reset, _) => self.receive_reset(connection, other),
        }
        None
    }

    /// Adds the connection to the backlog of the listener. Returns the segment if the backlog is full.
    fn establish(&mut self, connection: u64, side: Side, listener: u64) -> Option<Payload> {
        let open = self.connections.get_mut(&connection)?;
        let end = open.end_mut(side);
        let listening = self.machines[end.machine].listeners.get_mut(&end.port);
        match listening.filter(|listening| listening.id == listener) {
            // The process has ended in the meantime.
            None => {
                end.state = EndState::Closed;
                self.send_reset(connection, side);
            }
            Some(full) if full.backlog.len() >= BACKLOG_MAX => {
                return Some(Payload::Established { listener });
            }
            Some(listening) => {
                end.state = EndState::Open;
                listening.backlog.push_back(connection);
                // Wakes all `accept` calls; the first to be polled gets the connection.
                self.wakes.extend(std::mem::take(&mut listening.waiting).into_values());
            }
        }
        None
    }

    pub(super) fn receive_reset(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        open.pipe(side).segments.clear();
        let end = open.end_mut(side);
        match end.state {
            EndState::Open => {
                end.state = EndState::Reset { after_eof: end.eof };
                end.wake_all(&mut self.wakes);
                self.counts.resets += 1;
                self.note(format_args!("reset #{connection} {side:?}"));
            }
            EndState::Accepting => end.state = EndState::Closed,
            EndState::Reset { .. } | EndState::Closed | EndState::PoweredOff => {}
        }
        self.forget_if_over(connection);
    }

    /// Delivers an acknowledgement to the writer `side`.
    fn receive_ack(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get(&connection) else { return };
        let (writer, reader) = open.direction(side);
        let is_open = self.is_open(reader, writer);
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let Ack::InFlight(bytes) = open.pipe(side).ack else { return };
        if !is_open {
            open.pipe(side).ack = Ack::HeldBack(bytes);
            return;
        }
        open.pipe(side).ack = Ack::None;
        open.pipe(side).unacked_bytes -= bytes;
        self.wakes.extend(open.end_mut(side).writer.take());
        self.send_ack(connection, side);
    }

    /// Retransmits held data in the open directions that `is_meant` selects.
    pub(super) fn release(&mut self, is_meant: impl Fn(MachineId, MachineId) -> bool) {
        let connections: Vec<_> = self.connections.keys().copied().collect();
        for connection in connections {
            for side in [Side::Caller, Side::Listener] {
                let (writer, reader) = self.connections[&connection].direction(side);
                if is_meant(writer, reader) && self.is_open(writer, reader) {
                    self.release_pipe(connection, side);
                }
                if is_meant(reader, writer) && self.is_open(reader, writer) {
                    self.release_ack(connection, side);
                }
            }
        }
        self.release_attempts(is_meant);
    }

    fn release_pipe(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (from, to) = open.direction(side);
        let pipe = open.pipe(side);
        if !std::mem::take(&mut pipe.is_held_back) || pipe.segments.is_empty() {
            return;
        }
        let due = Instant::now() + self.paths.draw_retransmission(from, to);
        for segment in &mut pipe.segments {
            segment.due = segment.due.max(due);
        }
        pipe.is_scheduled = true;
        self.schedule(due, NetworkEvent::Deliver(connection, side));
    }

    fn release_ack(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (writer, reader) = open.direction(side);
        if let Ack::HeldBack(bytes) = open.pipe(side).ack {
            open.pipe(side).ack = Ack::InFlight(bytes);
            let delay = self.paths.draw_retransmission(reader, writer);
            self.schedule_in(delay, NetworkEvent::Ack(connection, side));
        }
    }

    /// Closes one end for its process. Written data is still delivered.
    pub(super) fn close(&mut self, socket: Socket) {
        let Socket { connection, side } = socket;
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let end = open.end_mut(side);
        let was = end.state;
        if !matches!(was, EndState::Open | EndState::Reset { .. }) {
            return;
        }
        end.state = EndState::Closed;
        end.wake_all(&mut self.wakes);
        let unread = !std::mem::take(&mut end.received).is_empty();
        match was {
            EndState::Open if unread => self.send_reset(connection, side),
            EndState::Open => self.send_fin(connection, side),
            _ => {}
        }
        self.forget_if_over(connection);
    }

    /// Closes an end that was not accepted.
    fn close_unaccepted(&mut self, connection: u64) {
        let side = Side::Listener;
        let Some(open) = self.connections.get_mut(&connection) else { return };
        if open.end(side).state == EndState::Open {
            self.send_reset(connection, side);
        }
        self.close(Socket { connection, side });
    }

    /// Closes the port, if the listener `id` still owns it.
    pub(super) fn stop_listening(&mut self, machine: MachineId, port: u16, id: u64) {
        let listeners = &mut self.machines[machine].listeners;
        if listeners.get(&port).is_none_or(|listening| listening.id != id) {
            return;
        }
        if let Some(listening) = listeners.remove(&port) {
            self.wakes.extend(listening.waiting.into_values());
            listening.backlog.into_iter().for_each(|waits| self.close_unaccepted(waits));
        }
    }

    /// Closes everything that the process on `machine` has open.
    pub(super) fn close_all(&mut self, machine: MachineId) {
        let listeners = &self.machines[machine].listeners;
        let listeners: Vec<_> =
            listeners.iter().map(|(port, listener)| (*port, listener.id)).collect();
        for (port, id) in listeners {
            self.stop_listening(machine, port, id);
        }
        self.drop_attempts(machine);
        for socket in self.sockets_of(machine) {
            self.close(socket);
        }
    }

    /// The connection ends on `machine`, in order.
    pub(super) fn sockets_of(&self, machine: MachineId) -> Vec<Socket> {
        let all = self.connections.iter().flat_map(|(connection, open)| {
            let sides = [Side::Caller, Side::Listener];
            let here = sides.into_iter().filter(|side| open.end(*side).machine == machine);
            here.map(|side| Socket { connection: *connection, side })
        });
        all.collect()
    }

    pub(super) fn forget_if_over(&mut self, connection: u64) {
        let Some(open) = self.connections.get(&connection) else { return };
        if open.is_over() {
            let caller = open.end(Side::Caller);
            self.machines[caller.machine].release_port(caller.port);
            self.connections.remove(&connection);
        }
    }
}

impl Deliveries {
    pub(super) fn add(&mut self, connection: u64, side: Side, bytes: usize) {
        self.chunks += 1;
        self.bytes += bytes as u64;
        for number in [connection, side as u64, bytes as u64] {
            // FNV-1a.
            self.hash = (self.hash ^ number).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl Drop for NetworkState {
    fn drop(&mut self) {
        // The event loop ends when it finds no network.
        self.event_loop.take().into_iter().for_each(Waker::wake);
    }
}

#[cold]
pub(super) fn ended() -> io::Error {
    let what = "the process that opened this has ended, or its machine was replaced";
    io::Error::new(io::ErrorKind::NotConnected, what)
}
