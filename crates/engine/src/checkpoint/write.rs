use bytes::Bytes;
use catga_vocabulary::{AttemptId, MessageId};
use xxhash_rust::xxh3::xxh3_64;

use super::bytes::ByteWriter;
use super::{FORMAT, MAGIC};
use crate::session::{IdRecord, Session};
use crate::{EVENT_CONDITIONS, Engine, MemoryState, State};

impl Engine<MemoryState> {
    /// Serializes the engine. Engines with equal states have equal checkpoints.
    pub fn checkpoint(&self) -> Bytes {
        self.checkpoint_with(&self.state)
    }
}

impl<S: State> Engine<S> {
    /// Serializes the engine with the heads in `state` instead of its own. They are empty for a journal that
    /// stores the heads itself.
    pub fn checkpoint_with(&self, state: &MemoryState) -> Bytes {
        let mut out = ByteWriter::default();
        out.0.extend_from_slice(MAGIC);
        out.number(FORMAT);
        out.number(u64::from(self.version));
        out.number(self.offset.0);
        out.number(self.time_ms);
        out.number(self.wall.as_millis());
        out.number(self.rolling.hash());
        self.write_sessions(&mut out);
        self.write_keys(&mut out);
        if self.version >= EVENT_CONDITIONS {
            self.write_last_events(&mut out);
        }
        write_state(state, &mut out);
        write_key_heads(state, self.time_ms, &mut out);
        let checksum = xxh3_64(&out.0);
        out.number(checksum);
        out.0.into()
    }

    fn write_sessions(&self, out: &mut ByteWriter) {
        out.count(self.sessions.nodes().count());
        for (starts, session) in self.sessions.iter() {
            out.bytes(session.node.as_bytes());
            out.count(starts.len());
            for start in starts {
                out.number(start.nonce);
                out.number(start.offset.0);
            }
            self.write_session(session, out);
        }
    }

    fn write_session(&self, session: &Session, out: &mut ByteWriter) {
        out.number(session.low_water);
        out.count(session.ids.len());
        for (sequence, recorded) in session.ids.iter() {
            out.number(*sequence);
            write_recorded(*recorded, out);
        }
        out.count(session.kept(self.time_ms, &self.limits).count());
        for (sequence, kept) in session.kept(self.time_ms, &self.limits) {
            out.number(sequence);
            out.number(kept.since_ms);
            // Offset zero means not recorded.
            write_recorded(kept.recorded.unwrap_or_default(), out);
        }
    }

    fn write_keys(&self, out: &mut ByteWriter) {
        out.count(self.keys.iter(self.time_ms, &self.limits).count());
        for (key, alias) in self.keys.iter(self.time_ms, &self.limits) {
            out.bytes(key.scope.as_bytes());
            out.bytes(key.key.as_bytes());
            write_id(alias.id, out);
            out.number(alias.offset.0);
            out.number(alias.payload_hash);
            out.number(alias.since_ms);
        }
    }

    fn write_last_events(&self, out: &mut ByteWriter) {
        let mut by_name = Vec::from_iter(&self.last_events.by_name);
        by_name.sort_unstable();
        out.number(self.last_events.of_others.0);
        out.count(by_name.len());
        for (name, last) in by_name {
            out.bytes(name.as_bytes());
            out.number(last.0);
        }
    }
}

fn write_state(state: &MemoryState, out: &mut ByteWriter) {
    let streams = state.streams.sorted();
    out.count(streams.len());
    for (name, head) in streams {
        let AttemptId { message, term, sequence } = head.writer;
        out.bytes(name.as_bytes());
        out.number(head.version);
        out.number(head.offset.0);
        write_id(message, out);
        out.number(term);
        out.number(sequence);
    }
    let records = state.records.sorted();
    out.count(records.len());
    for (key, head) in records {
        out.bytes(key.as_str().as_bytes());
        out.number(head.offset.0);
        out.bytes(&head.value);
    }
    let tags = state.tags.sorted();
    out.count(tags.len());
    for (tag, last) in tags {
        out.bytes(tag.as_bytes());
        out.number(last.0);
    }
}

/// Writes nothing without keys, as in the checkpoints from before [`KEYS_IN_STATE`](crate::KEYS_IN_STATE).
fn write_key_heads(state: &MemoryState, time_ms: u64, out: &mut ByteWriter) {
    let mut keys = state.keys.sorted();
    keys.retain(|(_, head)| head.is_live(time_ms));
    if keys.is_empty() {
        return;
    }
    out.count(keys.len());
    for (key, head) in keys {
        out.bytes(key.scope.as_bytes());
        out.bytes(key.key.as_bytes());
        write_id(head.id, out);
        out.number(head.offset.0);
        out.number(head.payload_hash);
        out.number(head.expires_ms);
    }
}

fn write_recorded(recorded: IdRecord, out: &mut ByteWriter) {
    out.number(recorded.offset.0);
    out.number(recorded.payload_hash);
}

fn write_id(id: MessageId, out: &mut ByteWriter) {
    out.number(id.session.0);
    out.number(id.sequence);
}
