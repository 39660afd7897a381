//! A bucket in memory, with the faults of a real one.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use catga_host::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::*;
use crate::{ObjectError, Objects};

#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) state: Mutex<State>,
    stalled: Notify,
    resumed: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Bytes>,
    pub(super) requests: usize,
    pub(super) read_bytes: u64,
    /// Requests fail if their name begins with this.
    pub(super) failing: Option<&'static str>,
    /// How many of the next requests fail.
    pub(super) failures_left: u32,
    /// The number of the request at which the next 3 fail.
    pub(super) outage_at: Option<usize>,
    pub(super) ignores_conditions: bool,
    /// Each creation is sent twice, and the first answer is lost.
    pub(super) loses_answers: bool,
    stalls_at: Option<&'static str>,
}

impl Bucket {
    pub(super) fn with_backups() -> (Arc<Self>, Backups) {
        let bucket = Arc::new(Self::default());
        (bucket.clone(), Backups::new("s3://bucket/shop").in_objects(bucket))
    }

    /// Runs `slow` up to its first write whose name contains `part`, then all of `meanwhile`, and then the rest.
    pub(super) async fn stalling<T>(
        &self,
        part: &'static str,
        slow: BoxFuture<'static, T>,
        meanwhile: std::pin::Pin<Box<dyn Future<Output = ()> + '_>>,
    ) -> T {
        self.state.lock().stalls_at = Some(part);
        let meanwhile = async {
            self.stalled.notified().await;
            meanwhile.await;
            self.resumed.notify_one();
        };
        futures_util::join!(slow, meanwhile).0
    }

    fn request(&self, name: &str) -> Result<parking_lot::MutexGuard<'_, State>, ObjectError> {
        let mut state = self.state.lock();
        state.requests += 1;
        if state.outage_at == Some(state.requests) {
            state.failures_left = 3;
        }
        if state.failures_left > 0 {
            state.failures_left -= 1;
            return Err(ObjectError::Unavailable("down".into()));
        }
        match state.failing {
            Some(start) if name.starts_with(start) => Err(ObjectError::Unavailable("down".into())),
            _ => Ok(state),
        }
    }

    async fn write(&self, name: &str, bytes: Bytes, is_new: bool) -> Result<(), ObjectError> {
        let stalls = self.state.lock().stalls_at.take_if(|part| name.contains(*part)).is_some();
        if stalls {
            self.stalled.notify_one();
            self.resumed.notified().await;
        }
        let mut state = self.request(name)?;
        if is_new && !state.ignores_conditions && state.objects.contains_key(name) {
            return Err(ObjectError::Exists);
        }
        state.objects.insert(name.to_owned(), bytes);
        if is_new && state.loses_answers { Err(ObjectError::Exists) } else { Ok(()) }
    }
}

impl Objects for Bucket {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, false))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, true))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        let mut state = self.request(name)?;
        let all = state.objects.get(name).ok_or(ObjectError::NotFound)?;
        let bytes = range.map_or(all.clone(), |it| all.slice(it.start as usize..it.end as usize));
        state.read_bytes += bytes.len() as u64;
        Ok(bytes)
    }

    fn length(&self, name: &str) -> Result<u64, ObjectError> {
        Ok(self.request(name)?.objects.get(name).ok_or(ObjectError::NotFound)?.len() as u64)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError> {
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let state = self.request(dir)?;
        let names =
            state.objects.keys().filter_map(|it| it.strip_prefix(&prefix)?.split('/').next());
        Ok(names.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect())
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        let deleted = self.request(name).map(|mut state| _ = state.objects.remove(name));
        Box::pin(std::future::ready(deleted))
    }
}
