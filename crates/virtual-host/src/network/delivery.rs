//! Delivery of segments and acknowledgements.

use std::time::Duration;

use tokio::time::Instant;

use super::connection::{Ack, EndState, Payload, Segment, Side};
use super::machine::{BACKLOG_MAX, MachineId};
use super::state::{NetworkEvent, NetworkState};

/// The delay of a retry after a full backlog: the first retransmission timeout of TCP.
pub(super) const NO_ROOM_WAIT: Duration = Duration::from_secs(1);

impl NetworkState {
    /// Delivers the segments of `side` that are due, or holds them if the direction is blocked.
    pub(super) fn deliver(&mut self, connection: u64, side: Side, now: Instant) {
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
    pub(super) fn receive_ack(&mut self, connection: u64, side: Side) {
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
}
