//! Operator actions on a running [`Node`](crate::Node): membership changes, backups, erasure of people, and management
//! of dead letters, sagas, jobs and tenants.

pub use catga_journal::segment::SegmentError;
pub use catga_journal::{DumpedEffect, ErasedPeople, WholeBackup};
pub use catga_runtime::{
    Backup, BackupError, Backups, ClearedTenant, ClusterChanges, ClusterView, Letter, LetterGroup,
    LetterKind, Letters, Listing, MembershipChange, MembershipError, Pausable, Pause, Pauses,
    People, SagaAnswer, SagaHandle, Sagas, SendFilter, Sends, TenantStreams, Tenants,
};
