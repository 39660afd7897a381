use std::io;
use std::path::Path;
use std::sync::Arc;

/// The calls of a disk that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Call {
    /// Opening or creating a file.
    Open,
    /// Reading from a file.
    Read,
    /// Writing to a file. A part of the data may be written.
    Write,
    /// Reserving space, or changing the length.
    Resize,
    /// Syncing a file. The next power loss loses the changes that it covered, even if a later sync
    /// succeeds.
    Sync,
    /// Syncing the names of a directory. Failures have the same effect as for [`Sync`](Self::Sync).
    SyncDir,
    /// Creating a directory.
    CreateDir,
    /// Listing a directory.
    List,
    /// Renaming a file, identified by its old name.
    Rename,
    /// Removing a file.
    Remove,
}

/// Which calls fail, and how. The default is the next call of a kind.
///
/// ```
/// use catga_virtual_host::disk::{Call, Fault, SimDisk};
///
/// let disk = SimDisk::new(7);
/// disk.fail(Fault::of(Call::Sync).nth(3).on(|path| path.ends_with("wal")));
/// disk.fail(Fault::of(Call::Read).every());
/// disk.heal();
/// ```
#[derive(Clone)]
pub struct Fault {
    call: Call,
    /// The call that fails, counted down to 1; none if every call does.
    nth: Option<u64>,
    kind: io::ErrorKind,
    code: Option<i32>,
    matches: Arc<dyn Fn(&Path) -> bool + Send + Sync>,
}

impl Fault {
    /// The next such call fails, on any file, with an error of kind `Other`.
    pub fn of(call: Call) -> Self {
        Self {
            call,
            nth: Some(1),
            kind: io::ErrorKind::Other,
            code: None,
            matches: Arc::new(|_| true),
        }
    }

    /// The `n`-th call from now on fails, counted from 1.
    #[must_use]
    pub fn nth(self, n: u64) -> Self {
        Self { nth: Some(n.max(1)), ..self }
    }

    /// Every call fails until the disk is [healed](super::SimDisk::heal).
    #[must_use]
    pub fn every(self) -> Self {
        Self { nth: None, ..self }
    }

    /// Limits the fault to calls on matching files or directories. `matches` gets the absolute path under which the
    /// file was opened.
    #[must_use]
    pub fn on(self, matches: impl Fn(&Path) -> bool + Send + Sync + 'static) -> Self {
        Self { matches: Arc::new(matches), ..self }
    }

    /// The call fails with this error number of the operating system, such as 5 (EIO) for an unreadable
    /// sector.
    #[must_use]
    pub fn os_error(self, code: i32) -> Self {
        Self { code: Some(code), ..self }
    }

    /// The call fails with an error of this kind.
    #[must_use]
    pub fn error(self, kind: io::ErrorKind) -> Self {
        Self { kind, ..self }
    }
}

catga_host::debug_fields!(Fault { call, nth, .. });

/// The active faults.
#[derive(Debug, Default)]
pub(super) struct Faults(pub(super) Vec<Fault>);

impl Faults {
    /// Returns the error to inject into this call, if any.
    pub(super) fn check(&mut self, call: Call, path: &Path) -> Option<io::Error> {
        let mut error = None;
        self.0.retain_mut(|fault| {
            // Every matching fault counts the call, even if an earlier fault already fails it.
            if fault.call != call || !(fault.matches)(path) {
                return true;
            }
            if let Some(calls @ 2..) = fault.nth {
                fault.nth = Some(calls - 1);
                return true;
            }
            let what = format!("simulated fault: {call:?} of {}", path.display());
            error.get_or_insert_with(|| match fault.code {
                Some(code) => io::Error::from_raw_os_error(code),
                None => io::Error::new(fault.kind, what),
            });
            fault.nth.is_none()
        });
        error
    }
}
