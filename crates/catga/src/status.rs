//! What a [`Node`](crate::Node) reports about itself, its cluster and its work.
//!
//! Later releases add fields to these structs, so a pattern needs `..`.

pub use catga_journal::{EngineVersions, FillLevel, Guarantees, Survives};
pub use catga_runtime::{
    Callee, DecodedSagaEvent, FailedAttempts, FoundSaga, FoundSagas, PlannedStep, SagaCount,
    SagaFilter, SagaGroup, SagaGroups, SagaName, SagaRepair, SagaScope, SagasSeen, SearchText,
};
pub use catga_runtime::{
    CertificateStatus, ClusterStatus, CompensationState, Finding, FindingClass, Health,
    LeaseStatus, MemberState, MemberStatus, ModuleStatus, NodeState, OwnerlessSubscriber,
    ProjectionStatus, Rehearsal, SagaState, SagaStatus, SagaSummary, ScheduleStatus, SendSchedule,
    SendStatus, StepState, StepStatus, SubscriberState, SubscriberStatus,
};
pub use catga_vocabulary::{NodeName, Quarantined};
