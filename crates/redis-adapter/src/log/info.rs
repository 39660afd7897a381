use catga_tape::{Space, StoreError};

use super::error::read_only;
use crate::location::Location;

#[cfg(test)]
mod fuzz;

/// The first version in which an error within a script keeps its code.
const VERSION_MIN: (u32, u32) = (7, 0);

/// The answer to `INFO`. Managed servers permit that, while many of them forbid `CONFIG`.
pub(super) struct Info(pub(super) String);

impl Info {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    /// Without a `maxmemory`, the limit is the memory of the machine.
    pub(super) fn space(&self) -> Option<Space> {
        let bytes = |name| self.field(name)?.parse::<u64>().ok().filter(|bytes| *bytes > 0);
        let limit = bytes("maxmemory").or_else(|| bytes("total_system_memory"))?;
        Some(Space { used: bytes("used_memory")?, limit })
    }

    /// # Errors
    /// When the server is too old, or not a single primary.
    pub(super) fn check_server(&self, location: &Location) -> Result<(), StoreError> {
        let version = self.field("redis_version").unwrap_or_default();
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or_default());
        if numbers.next().zip(numbers.next()).is_some_and(|found| found < VERSION_MIN) {
            let why = format!(
                "Redis at {location} has the version {version}: upgrade it to 7.0 or later"
            );
            return Err(StoreError::Unusable(why));
        }
        // Valkey has the second name.
        let mode = self.field("redis_mode").or_else(|| self.field("server_mode"));
        if let Some(mode @ ("cluster" | "sentinel")) = mode {
            let remedy = if mode == "sentinel" {
                "add `serviceName=NAME`"
            } else {
                "name a standalone primary"
            };
            return Err(StoreError::Unusable(format!(
                "Redis at {location} runs in {mode} mode: {remedy} in Redis__Connection"
            )));
        }
        match self.field("role") {
            Some("slave" | "replica") if location.service.is_some() => {
                Err(StoreError::Unavailable(read_only(location)))
            }
            Some("slave" | "replica") => Err(StoreError::Unusable(read_only(location))),
            _ => Ok(()),
        }
    }

    /// # Errors
    /// When the server may evict the journal. The policies `volatile-*` evict only keys that expire.
    pub(super) fn check_eviction(&self, location: &Location) -> Result<(), StoreError> {
        match self.field("maxmemory_policy").unwrap_or("unknown") {
            policy if policy == "noeviction" || policy.starts_with("volatile-") => Ok(()),
            policy => Err(StoreError::Unusable(format!(
                "Redis at {location}: maxmemory-policy is {policy}, which may delete the journal: set noeviction"
            ))),
        }
    }

    /// # Errors
    /// When the server may still be writing its first append-only file: until then a crash loses all new records.
    pub(super) fn check_append_only_file(&self, location: &Location) -> Result<(), StoreError> {
        let is_set = |name| self.field(name) == Some("1");
        let is_rewriting = is_set("aof_rewrite_in_progress") || is_set("aof_rewrite_scheduled");
        if is_set("aof_enabled")
            && is_rewriting
            && matches!(self.field("aof_rewrites"), Some("0" | "1"))
        {
            let why =
                format!("Redis at {location} is not ready: it is writing its append-only file");
            return Err(StoreError::Unavailable(why));
        }
        Ok(())
    }
}
