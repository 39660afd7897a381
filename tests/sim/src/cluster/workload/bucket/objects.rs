//! The objects of the simulated bucket, and the faults of its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::{ObjectError, Objects};
use parking_lot::{Mutex, MutexGuard};

use crate::workload::coverage::Case;
use crate::workload::world::World;

/// The time of a write.
const WRITE_MS: Range<u64> = 0..4;

/// The delay of a late write. Several backups fit into it.
const LATE_MS: Range<u64> = 100..8_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster) enum BucketFault {
    #[default]
    None,
    /// All requests fail.
    Outage,
    /// Some writes happen, and their callers get an error.
    LostAnswers,
    /// Some writes happen seconds after their callers have got an error.
    LateWrites,
}

pub(super) struct SimObjects {
    world: Arc<World>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    /// Each with the time at which it happens, the earliest first.
    late: Vec<(Duration, String, Change)>,
    fault: BucketFault,
}

enum Change {
    Put(Bytes),
    Create(Bytes),
    Delete,
}

impl State {
    fn apply(&mut self, name: &str, change: Change) -> Result<(), ObjectError> {
        match change {
            Change::Create(_) if self.objects.contains_key(name) => {
                return Err(ObjectError::Exists);
            }
            Change::Put(bytes) | Change::Create(bytes) => self.objects.insert(name.into(), bytes),
            Change::Delete => self.objects.remove(name),
        };
        Ok(())
    }
}

impl SimObjects {
    pub(super) fn new(world: &Arc<World>) -> Self {
        Self { world: Arc::clone(world), state: Mutex::default() }
    }

    pub(super) fn set_fault(&self, fault: BucketFault) {
        if std::mem::replace(&mut self.state.lock().fault, fault) != fault {
            self.world.host.trace().note(format_args!("bucket: {fault:?}"));
        }
    }

    pub(super) fn contents(&self) -> BTreeMap<String, Bytes> {
        self.current().objects.clone()
    }

    /// The state after the late writes that are due.
    fn current(&self) -> MutexGuard<'_, State> {
        let (mut state, now) = (self.state.lock(), self.world.host.now());
        while state.late.first().is_some_and(|(at, ..)| *at <= now) {
            let (_, name, change) = state.late.remove(0);
            self.world.host.trace().note(format_args!("bucket: late write of {}", folder(&name)));
            self.world.count(Case::LateBucketWrite, 1);
            // Its caller no longer waits.
            let _ = state.apply(&name, change);
        }
        state
    }

    fn request(&self) -> Result<MutexGuard<'_, State>, ObjectError> {
        let state = self.current();
        if state.fault == BucketFault::Outage {
            self.world.count(Case::BucketOutage, 1);
            return Err(no_answer());
        }
        Ok(state)
    }

    async fn write(&self, name: &str, change: Change) -> Result<(), ObjectError> {
        let World { host, bank, .. } = &*self.world;
        host.sleep(bank.draw_time(WRITE_MS)).await;
        let mut state = self.request()?;
        // A backup has many pieces, and must often get as far as its manifest.
        let is_hit = bank.one_in(if folder(name) == "pieces" { 40 } else { 4 });
        match state.fault {
            BucketFault::LostAnswers if is_hit => {
                let is_repeated = matches!(change, Change::Create(_)) && bank.one_in(2);
                state.apply(name, change)?;
                self.world.count(Case::LostBucketAnswer, 1);
                // A client that repeats a creation finds its own object.
                Err(if is_repeated { ObjectError::Exists } else { no_answer() })
            }
            BucketFault::LateWrites if is_hit => {
                state.late.push((host.now() + bank.draw_time(LATE_MS), name.to_owned(), change));
                state.late.sort_by_key(|(at, ..)| *at);
                Err(no_answer())
            }
            _ => state.apply(name, change),
        }
    }
}

/// The first part of a name. The rest may depend on the keys of personal data, which no seed determines.
fn folder(name: &str) -> &str {
    name.split_once('/').map_or(name, |(folder, _)| folder)
}

fn no_answer() -> ObjectError {
    ObjectError::Unavailable("the simulated bucket does not answer".to_owned())
}

impl Objects for SimObjects {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, Change::Put(bytes)))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, Change::Create(bytes)))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        let all = self.request()?.objects.get(name).cloned().ok_or(ObjectError::NotFound)?;
        let range = range.unwrap_or(0..all.len() as u64);
        Ok(all.slice(range.start as usize..range.end as usize))
    }

    fn length(&self, name: &str) -> Result<u64, ObjectError> {
        Ok(self.get(name, None)?.len() as u64)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError> {
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let state = self.request()?;
        let names = state.objects.keys().filter_map(|name| name.strip_prefix(&prefix));
        let names: BTreeSet<_> = names.map(folder).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, Change::Delete))
    }
}

impl fmt::Debug for SimObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimObjects").finish_non_exhaustive()
    }
}
