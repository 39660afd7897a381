use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{AttemptId, MessageId, Offset, SessionId, StreamName, Tag, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::bytes::ByteReader;
use super::{FORMAT, MAGIC, NUMBER_MAX, RestoreError};
use crate::keys::KeyAlias;
use crate::rolling::RollingHash;
use crate::session::{IdRecord, KeptId, Session};
use crate::sessions::{NodeStart, STARTS_REMEMBERED};
use crate::{
    EVENT_CONDITIONS, Engine, HIGHEST_ENGINE_VERSION, IdempotencyKey, KeyHead, Limits, MemoryState,
    RecordHead, State, StreamHead,
};

type Result<T> = std::result::Result<T, RestoreError>;

const fn corrupt(what: &'static str) -> RestoreError {
    RestoreError::Corrupt { what }
}

impl Engine<MemoryState> {
    /// Restores a checkpoint. After the entries that follow it, the engine equals one that has applied all
    /// entries with the same `limits`.
    ///
    /// # Errors
    /// When the checkpoint is corrupt, or this release does not support it.
    pub fn restore(bytes: &Bytes, limits: Limits) -> Result<Self> {
        let body = bytes.strip_prefix(MAGIC).ok_or(RestoreError::NotACheckpoint)?;
        let (body, checksum) = body.split_last_chunk().ok_or(RestoreError::NotACheckpoint)?;
        let written = &bytes[..bytes.len() - checksum.len()];
        if xxh3_64(written) != u64::from_le_bytes(*checksum) {
            return Err(RestoreError::Checksum);
        }
        let mut from = ByteReader(body);
        let found = from.number("format")?;
        if found != FORMAT {
            return Err(RestoreError::Format { found });
        }
        let version = from.number_to(u64::from(u32::MAX), "engine version")? as u32;
        if version > HIGHEST_ENGINE_VERSION {
            return Err(RestoreError::NewerEngine { version });
        }
        let mut engine = Self::new(MemoryState::new(), limits);
        engine.version = version;
        engine.offset = Offset(from.number_to(NUMBER_MAX, "offset")?);
        engine.time_ms = from.number("time")?;
        engine.wall = Timestamp::from_millis(from.number("wall time")?);
        engine.rolling = RollingHash::new(from.number("hash")?);
        engine.read_sessions(&mut from)?;
        engine.read_keys(&mut from)?;
        if version >= EVENT_CONDITIONS {
            engine.read_last_events(&mut from)?;
        }
        engine.read_state(&mut from)?;
        if !from.0.is_empty() {
            engine.read_key_heads(&mut from)?;
        }
        if from.0.is_empty() { Ok(engine) } else { Err(corrupt("end")) }
    }

    fn read_sessions(&mut self, from: &mut ByteReader<'_>) -> Result<()> {
        let mut former = "";
        for index in 0..from.count(8, "nodes")? {
            let node = ascending(from.text("node")?, &mut former, index, "node")?;
            let starts = self.read_starts(from)?;
            let session = self.read_session(from, node)?;
            if !self.sessions.restore(starts, session) {
                return Err(corrupt("session"));
            }
        }
        Ok(())
    }

    fn read_starts(&self, from: &mut ByteReader<'_>) -> Result<VecDeque<NodeStart>> {
        let count = from.count(16, "starts")?;
        let mut starts = VecDeque::with_capacity(count);
        let mut former = 0;
        for _ in 0..count {
            let nonce = from.number("start")?;
            let offset = self.read_offset(from)?;
            if offset.0 <= former {
                return Err(corrupt("start"));
            }
            former = offset.0;
            starts.push_back(NodeStart { nonce, offset });
        }
        if starts.is_empty() || starts.len() > STARTS_REMEMBERED {
            return Err(corrupt("starts"));
        }
        Ok(starts)
    }

    fn read_session(&self, from: &mut ByteReader<'_>, node: &str) -> Result<Session> {
        let mut session = Session::new(Arc::from(node));
        session.low_water = from.number("mark")?;
        let count = from.count(24, "ids")?;
        for _ in 0..count {
            let sequence = from.number("id")?;
            let least = session.ids.back().map_or(0, |(last, _)| last.saturating_add(1));
            let recorded = self.read_recorded(from)?.ok_or(corrupt("id"))?;
            if sequence < least {
                return Err(corrupt("id"));
            }
            session.ids.push_back((sequence, recorded));
        }
        for _ in 0..from.count(32, "kept ids")? {
            let sequence = from.number("kept id")?;
            let since_ms = from.number_to(self.time_ms, "kept id")?;
            let last = session.kept.keys().next_back();
            if sequence >= session.low_water || last.is_some_and(|last| *last >= sequence) {
                return Err(corrupt("kept id"));
            }
            let recorded = self.read_recorded(from)?;
            session.kept.insert(sequence, KeptId { since_ms, recorded });
        }
        // A stored checkpoint can have ids below the mark.
        session.forget_below_mark();
        Ok(session)
    }

    fn read_keys(&mut self, from: &mut ByteReader<'_>) -> Result<()> {
        let mut former_ms = 0;
        for _ in 0..from.count(56, "keys")? {
            let scope = from.text("key")?.to_owned();
            let key = from.text("key")?.to_owned();
            let key = IdempotencyKey { scope, key };
            let id = read_id(from)?;
            let recorded = self.read_recorded(from)?.ok_or(corrupt("key"))?;
            let since_ms = from.number_to(self.time_ms, "key")?;
            let IdRecord { offset, payload_hash } = recorded;
            let alias = KeyAlias { id, offset, payload_hash, since_ms };
            if since_ms < former_ms || !self.keys.record(Arc::new(key), alias) {
                return Err(corrupt("key"));
            }
            former_ms = since_ms;
        }
        Ok(())
    }

    fn read_last_events(&mut self, from: &mut ByteReader<'_>) -> Result<()> {
        self.last_events.of_others = self.read_offset(from)?;
        let mut former = "";
        for index in 0..from.count(16, "event names")? {
            let name = ascending(from.text("event name")?, &mut former, index, "event name")?;
            let last = self.read_offset(from)?;
            self.last_events.by_name.insert(name.into(), last);
        }
        Ok(())
    }

    fn read_state(&mut self, from: &mut ByteReader<'_>) -> Result<()> {
        let mut former = "";
        for index in 0..from.count(56, "streams")? {
            let name = ascending(from.text("stream")?, &mut former, index, "stream")?;
            let version = from.number_to(NUMBER_MAX, "stream")?;
            let offset = self.read_offset(from)?;
            let message = read_id(from)?;
            let term = from.number("stream")?;
            let sequence = from.number("stream")?;
            let writer = AttemptId { message, term, sequence };
            let head = StreamHead { version, offset, writer };
            self.state.put_stream(&StreamName::from_stored(name), head);
        }
        former = "";
        for index in 0..from.count(24, "records")? {
            let key = ascending(from.text("record")?, &mut former, index, "record")?;
            let offset = self.read_offset(from)?;
            let value = Bytes::copy_from_slice(from.bytes("record")?);
            let head = RecordHead { offset, value };
            self.state.put_record(&StreamName::from_stored(key), Some(head));
        }
        former = "";
        for index in 0..from.count(16, "tags")? {
            let tag = ascending(from.text("tag")?, &mut former, index, "tag")?;
            let last = self.read_offset(from)?;
            self.state.put_tag(&Tag::from_stored(tag), last);
        }
        Ok(())
    }

    fn read_key_heads(&mut self, from: &mut ByteReader<'_>) -> Result<()> {
        let mut former = None;
        for _ in 0..from.count(56, "keys")? {
            let scope = from.text("key")?;
            let key = from.text("key")?;
            let id = read_id(from)?;
            let offset = self.read_offset(from)?;
            let payload_hash = from.number("key")?;
            let expires_ms = from.number("key")?;
            let head = KeyHead { id, offset, payload_hash, expires_ms };
            if former.replace((scope, key)) >= Some((scope, key)) || !head.is_live(self.time_ms) {
                return Err(corrupt("key"));
            }
            let key = IdempotencyKey { scope: scope.to_owned(), key: key.to_owned() };
            self.state.put_key(Arc::new(key), head);
        }
        former.map(drop).ok_or(corrupt("end"))
    }

    /// Reads the offset of a recorded effect.
    fn read_offset(&self, from: &mut ByteReader<'_>) -> Result<Offset> {
        match from.number_to(self.offset.0, "offset")? {
            0 => Err(corrupt("offset")),
            offset => Ok(Offset(offset)),
        }
    }

    /// Reads a recorded effect; offset zero means none.
    fn read_recorded(&self, from: &mut ByteReader<'_>) -> Result<Option<IdRecord>> {
        let offset = Offset(from.number_to(self.offset.0, "offset")?);
        let payload_hash = from.number("payload hash")?;
        let recorded = IdRecord { offset, payload_hash };
        Ok((offset != Offset::ZERO).then_some(recorded))
    }
}

fn read_id(from: &mut ByteReader<'_>) -> Result<MessageId> {
    let session = from.number("id")?;
    let sequence = from.number("id")?;
    Ok(MessageId::new(SessionId(session), sequence))
}

/// Rejects duplicate and unsorted names.
fn ascending<'a>(
    name: &'a str,
    former: &mut &'a str,
    index: usize,
    what: &'static str,
) -> Result<&'a str> {
    if index > 0 && name <= *former {
        return Err(corrupt(what));
    }
    *former = name;
    Ok(name)
}
