//! What a program does to a running [`Node`](crate::Node) in the role of an operator: it changes members, makes
//! backups, erases people, and handles dead letters, sagas and sends.

pub use catga_runtime::{
    Backup, BackupError, Backups, ClusterView, DeadLetter, Listing, MembershipChange,
    MembershipError, People, SagaAnswer, SagaHandle, Sagas, Sends,
};
