//! Reads what a node uses, from `/proc` and from its data directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context, Result};

/// Something that a node uses. Each file counts as a part of the history, of the index, or as another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// Resident or swapped, without mapped files.
    MemoryBytes,
    /// Allocated by Rust code and not freed, at the lowest point since the last sample.
    HeapBytes,
    Threads,
    Descriptors,
    /// Segments, and their summaries.
    HistoryFiles,
    OtherFiles,
    HistoryBytes,
    IndexBytes,
    /// The log, checkpoints, views and tables.
    OtherBytes,
}

impl Resource {
    pub(super) const ALL: [Self; 9] = [
        Self::MemoryBytes,
        Self::HeapBytes,
        Self::Threads,
        Self::Descriptors,
        Self::HistoryFiles,
        Self::OtherFiles,
        Self::HistoryBytes,
        Self::IndexBytes,
        Self::OtherBytes,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::MemoryBytes => "memory bytes",
            Self::HeapBytes => "heap bytes",
            Self::Threads => "threads",
            Self::Descriptors => "descriptors",
            Self::HistoryFiles => "history files",
            Self::OtherFiles => "other files",
            Self::HistoryBytes => "history bytes",
            Self::IndexBytes => "index bytes",
            Self::OtherBytes => "other bytes",
        }
    }
}

/// What a node uses after a number of orders.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) orders: u32,
    /// By [`Resource`].
    pub(super) used: [u64; Resource::ALL.len()],
}

impl Sample {
    /// Measures the process `pid`, whose data directory is `dir`.
    pub(super) fn take(pid: u32, dir: &Path, heap_bytes: u64, orders: u32) -> Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let field = |name: &str| {
            let rest = status.lines().find_map(|line| line.strip_prefix(name));
            let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
            number.with_context(|| format!("/proc/{pid}/status has no {name}"))
        };
        let mut sample = Self { orders, ..Self::default() };
        sample.add(Resource::MemoryBytes, (field("RssAnon:")? + field("VmSwap:")?) << 10);
        sample.add(Resource::HeapBytes, heap_bytes);
        sample.add(Resource::Threads, field("Threads:")?);
        sample.add(Resource::Descriptors, fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64);
        sample.add_files(dir, Resource::OtherFiles, Resource::OtherBytes)?;
        Ok(sample)
    }

    fn add(&mut self, resource: Resource, amount: u64) {
        self.used[resource as usize] += amount;
    }

    fn add_files(&mut self, dir: &Path, files: Resource, bytes: Resource) -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let added = entry.metadata().and_then(|found| {
                if !found.is_dir() {
                    self.add(files, 1);
                    self.add(bytes, found.len());
                    return Ok(());
                }
                let (files, bytes) = match entry.file_name().to_str() {
                    Some("history" | "summaries") => {
                        (Resource::HistoryFiles, Resource::HistoryBytes)
                    }
                    Some("index") => (files, Resource::IndexBytes),
                    _ => (files, bytes),
                };
                self.add_files(&entry.path(), files, bytes)
            });
            match added {
                // The node has removed it meanwhile.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                added => added?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn a_sample_has_the_descriptors_of_the_process_and_each_file_by_its_kind() {
        let dir = tempfile::tempdir().expect("a directory");
        let sizes = [("journal/history", 100), ("journal/index", 20), ("log", 3)];
        for (folder, bytes) in sizes {
            fs::create_dir_all(dir.path().join(folder)).expect("made");
            fs::write(dir.path().join(folder).join("file"), vec![0; bytes]).expect("written");
        }
        let _open: Vec<_> = (0..200).map(|_| File::open(dir.path()).expect("opened")).collect();

        let sample = Sample::take(std::process::id(), dir.path(), 7, 1).expect("measured");
        let [memory, heap, threads, descriptors, on_disk @ ..] = sample.used;
        assert!(memory > 0 && heap == 7 && threads > 0 && descriptors > 200, "{sample:?}");
        assert_eq!(on_disk, [1, 2, 100, 20, 3]);
    }
}
