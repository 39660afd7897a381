use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::Guarantees;
use catga_tape::adapter::{RecordReader, check_record_sizes};
use catga_tape::{Ends, ReadPace, Records, Space, StoreError, Tape, TapeProperties, WriteError};
use redis::cmd;

use super::connections::{Connections, script};
use super::info::Info;
use super::reader::TapeReader;

/// Small, because `XREAD` limits only the number of the records in a page.
const RECORD_BYTES_MAX: usize = 256 << 10;

/// Builds a script whose prelude sets `last` to the last place. Lua numbers are exact up to 2^53.
macro_rules! with_last_place {
    ($shebang:literal, $rest:literal) => {
        concat!(
            $shebang,
            "
            if redis.call('EXISTS', KEYS[1]) == 0 then return {err = 'NOTAPE ' .. KEYS[1]} end
            local function place(entries) return entries[1] and tonumber(string.match(entries[1][1], '%d+')) end
            local last = place(redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)) or 0",
            $rest
        )
    };
}

/// Takes the first place and the records. An error after the first record becomes `ERR`, so that a partial write does
/// not count as a rejection.
const WRITE: &str = with_last_place!(
    "#!lua",
    "
    if tonumber(ARGV[1]) ~= last + 1 then return 0 end
    for index = 2, #ARGV do
        local added = redis.pcall('XADD', KEYS[1], string.format('%.0f-0', last + index - 1), 'bytes', ARGV[index])
        if type(added) == 'table' then return index == 2 and added or {err = 'ERR ' .. added.err} end
    end
    return 1"
);

const ENDS: &str = with_last_place!(
    "#!lua flags=allow-oom",
    "
    return {place(redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 1)) or 1, last}"
);

/// Takes the place below which it cuts.
const CUT: &str = with_last_place!(
    "#!lua flags=allow-oom",
    "
    return redis.call('XTRIM', KEYS[1], 'MINID', string.format('%.0f', math.min(tonumber(ARGV[1]), last)))"
);

/// A stream with one entry for each record.
pub(super) struct RedisTape {
    connections: Arc<Connections>,
    key: String,
    guarantees: Guarantees,
    pace: ReadPace,
}

impl RedisTape {
    pub(super) fn new(connections: Arc<Connections>, key: String, guarantees: Guarantees) -> Self {
        Self { connections, key, guarantees, pace: ReadPace::default() }
    }
}

impl Tape for RedisTape {
    fn write(&self, first: u64, records: Vec<Bytes>) -> BoxFuture<'static, Result<(), WriteError>> {
        if let Err(error) = check_record_sizes(&records, RECORD_BYTES_MAX) {
            return Box::pin(std::future::ready(Err(error)));
        }
        let mut write = script(WRITE, &self.key);
        write.arg(first);
        for record in &records {
            write.arg(&**record);
        }
        let written = self.connections.run::<bool>(write);
        Box::pin(async move { if written.await? { Ok(()) } else { Err(WriteError::Taken) } })
    }

    fn read(&self, after: u64) -> Records {
        TapeReader::new(self.connections.clone(), &self.key, self.pace.clone(), after).records()
    }

    fn announce(&self, place: u64) {
        self.pace.announce(place);
    }

    fn ends(&self) -> BoxFuture<'_, Result<Ends, StoreError>> {
        Box::pin(async {
            let (first, last) = self.connections.run(script(ENDS, &self.key)).await?;
            Ok(Ends { first, last })
        })
    }

    fn cut(&self, below: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            Ok(self.connections.run(script(CUT, &self.key).arg(below).take()).await?)
        })
    }

    fn space(&self) -> BoxFuture<'_, Option<Space>> {
        Box::pin(async {
            Info(self.connections.run(cmd("INFO").arg("memory").take()).await.ok()?).space()
        })
    }

    fn properties(&self) -> TapeProperties {
        TapeProperties {
            guarantees: self.guarantees,
            record_bytes_max: RECORD_BYTES_MAX,
            // The server blocks while it syncs, so a second write in flight could not share the sync.
            writes_in_flight_max: 1,
        }
    }
}

catga_host::format_as!(Debug for RedisTape, |tape| "RedisTape({})", tape.key);
