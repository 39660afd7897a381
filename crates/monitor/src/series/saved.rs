//! The file `series` in the data directory, by which charts outlast a restart. A node works without it, so it is never
//! synced, and a corrupt one is ignored.
//!
//! It has [`MAGIC`], the XXH3 of the rest, the length of the header, the header as JSON, and then the slots of the sampled
//! seconds and of each series as `f32`. All numbers are little-endian.

use std::io;
use std::path::Path;

use catga_host::{Files, Open};
use catga_vocabulary::payload_hash;
use serde::{Deserialize, Serialize};

use super::metric::Key;
use super::store::{Head, SERIES_MAX, SLOTS, Slots, Store};
use crate::changes::Remembered;

const FILE: &str = "series";
const NEW_FILE: &str = "series.new";

/// The last byte is the version of the format.
const MAGIC: &[u8; 8] = b"CATGASR\x01";

const FILE_BYTES_MAX: u64 = 8 << 20;

/// The space that saving leaves to the journal. Below it, the health reports `disk-space-low`.
const SPACE_LEFT: u64 = 256 << 20;

/// What a node saves.
#[derive(Clone, Debug, Default)]
pub(crate) struct Saved {
    pub(crate) store: Store,
    pub(crate) remembered: Remembered,
}

#[derive(Serialize, Deserialize)]
struct Header {
    node: String,
    heads: [Head; 2],
    /// A key of an unknown metric is skipped with its slots.
    keys: Vec<serde_json::Value>,
    remembered: Remembered,
}

impl Saved {
    /// Reads the file of `node` in `dir`; none if there is none.
    pub(crate) fn read(files: &dyn Files, dir: &Path, node: &str) -> io::Result<Option<Self>> {
        let file = match files.open(&dir.join(FILE), Open::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let length = file.len()?;
        if length > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
        }
        let mut bytes = vec![0; length as usize];
        file.read_at(&mut bytes, 0)?;
        Self::decode(&bytes, node).map(Some).map_err(io::Error::other)
    }

    /// Replaces the file in `dir` by `bytes`, unless space is short.
    pub(crate) fn write(files: &dyn Files, dir: &Path, bytes: &[u8]) -> io::Result<()> {
        if files.space(dir).is_ok_and(|free| free < SPACE_LEFT + bytes.len() as u64) {
            return Ok(());
        }
        let new = dir.join(NEW_FILE);
        // A crash may have left one.
        let _ = files.remove(&new);
        let written = files.open(&new, Open::Create).and_then(|file| file.write_at(bytes, 0));
        written.and_then(|()| files.rename(&new, &dir.join(FILE))).inspect_err(|_| {
            let _ = files.remove(&new);
        })
    }

    pub(crate) fn encode(&self, node: &str) -> Vec<u8> {
        let Store { heads, seconds, series, .. } = &self.store;
        let keys = series.keys().map(|key| serde_json::to_value(key).unwrap_or_default()).collect();
        let remembered = self.remembered.clone();
        let header = Header { node: node.to_owned(), heads: *heads, keys, remembered };
        let header = serde_json::to_vec(&header).expect("a header can be written as JSON");
        let mut bytes = Vec::with_capacity(20 + header.len() + (series.len() + 1) * SLOTS * 4);
        bytes.extend([&MAGIC[..], &[0; 8], &(header.len() as u32).to_le_bytes(), &header].concat());
        for slots in std::iter::once(seconds).chain(series.values()) {
            slots.iter().for_each(|value| bytes.extend_from_slice(&value.to_le_bytes()));
        }
        let checksum = payload_hash(&bytes[16..]);
        bytes[8..16].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8], node: &str) -> Result<Self, String> {
        const TRUNCATED: &str = "it ends too early";
        let rest = bytes.strip_prefix(MAGIC).ok_or("it has an unknown format")?;
        let (checksum, rest) = rest.split_first_chunk().ok_or(TRUNCATED)?;
        if u64::from_le_bytes(*checksum) != payload_hash(rest) {
            return Err("its checksum is wrong".to_owned());
        }
        let (length, rest) = rest.split_first_chunk().ok_or(TRUNCATED)?;
        let (header, values) =
            rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(TRUNCATED)?;
        let header: Header = serde_json::from_slice(header).map_err(|error| error.to_string())?;
        if header.node != node {
            return Err(format!("it belongs to the node {}", header.node));
        }
        if header.keys.len() > SERIES_MAX || values.len() != (header.keys.len() + 1) * SLOTS * 4 {
            return Err("its length does not match its series".to_owned());
        }
        let mut all = values.as_chunks::<{ SLOTS * 4 }>().0.iter().map(|bytes| -> Slots {
            let values = bytes.as_chunks().0;
            Box::new(std::array::from_fn(|slot| f32::from_le_bytes(values[slot])))
        });
        let seconds = all.next().ok_or(TRUNCATED)?;
        let keys = header.keys.iter().map(|key| Key::deserialize(key).ok());
        let series = keys.zip(all).filter_map(|(key, slots)| Some((key?, slots))).collect();
        let store = Store { heads: header.heads, seconds, series, ..Store::default() };
        Ok(Self { store, remembered: header.remembered })
    }
}
