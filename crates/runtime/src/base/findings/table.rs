//! Declares every finding that Catga reports. The manual, the alert rules and the dashboard's list of findings are
//! generated from this table.
//!
//! Each group begins with a [`FindingClass`], which says who must act, and a severity. The severity is `critical`,
//! `warning`, or `info` if no action is needed. All findings of a group share one alert.
//!
//! A row has the form `Variant = "code" (parameters), Lifetime, "title";`.
//! - The doc comment of the row becomes the finding's text in `docs/operate/health.md`.
//! - A user with the role of a viewer sees only the parameters that are marked `pub`. So a `pub` parameter must name
//!   something that the program declares, such as a subscriber, and must never contain data.
//! - The [`Lifetime`] says how long the finding lasts.
//! - The dashboard shows the title. A title may contain `{node}`, and the name of any parameter in braces.
//!
//! After a change, run `UPDATE_MANUAL=1 cargo xtask test runtime findings`, and `cargo xtask dashboard`.

use super::code::{Declaration, Lifetime, findings};
use crate::FindingClass;

findings! {
    NotReady, "critical" {
        /// The node is shutting down.
        Draining = "draining" (), Problem, "A shutdown has begun on {node}";
        /// Its journal has stopped.
        JournalStopped = "journal-stopped" (), Problem, "The journal has stopped on {node}";
        /// Its journal cannot record anything.
        JournalUnavailable = "journal-unavailable" (), Problem, "{node} cannot record commands";
        /// It is 10 s behind the cluster, [cannot write a table](../guide/read-models.md#when-a-read-model-fails), or
        /// its [indexes](../guide/reading.md#adding-or-changing-an-index) are being built or cannot be written.
        NodeBehind = "node-behind" (), Problem, "{node} has not caught up";
        /// Another process has taken its name, or its journal
        /// [does not continue its backups](backup.md#when-a-node-refuses-to-serve).
        NodeSuperseded = "node-superseded" (), Process, "Another process or journal has superseded {node}";
        /// It [cannot read](upgrade.md#events-that-change) events that the cluster records.
        ReleaseOutdated = "release-outdated" (), Problem, "The release of {node} is outdated";
    }

    NeedsOperator, "critical" {
        /// Less than 256 MiB are [free](monitor.md#disk-space).
        DiskSpaceLow = "disk-space-low" (), Problem, "Disk space is low on {node}";
        /// A disk or the store is full, slow or corrupt, files cannot be archived, compressed or removed, or another
        /// node runs on a different journal.
        JournalDegraded = "journal-degraded" (), Problem, "The journal needs care on {node}";
        /// The Raft member has been unreachable for a minute.
        MemberUnreachable = "member-unreachable" (pub member), Problem, "{node} cannot reach {member}";
        /// A [projection](../guide/read-models.md#when-a-read-model-fails) or an
        /// [index](../guide/reading.md#when-an-index-method-panics) has failed.
        ProjectionStopped = "projection-stopped" (pub projection), Problem,
            "The projection {projection} has stopped on {node}";
        /// Callers [get server errors](dashboard.md#routes-that-fail).
        RequestsFailing = "requests-failing" (pub route, pub error, pub release), Problem,
            "{route} fails with {error} on {node}";
        /// Sagas are [paused](background-work.md#paused-and-stuck-sagas).
        SagasPaused = "sagas-paused" (), Problem, "Sagas are paused";
        /// Sagas are [stuck](background-work.md#paused-and-stuck-sagas).
        SagasStuck = "sagas-stuck" (), Problem, "Sagas are stuck";
        /// The subscriber is [paused](../reference/commands.md#subscribers).
        SubscriberPaused = "subscriber-paused" (pub subscriber), Problem, "The subscriber {subscriber} is paused";
        /// The table [has stopped](../guide/read-models.md#dead-letters-of-a-table).
        TableStopped = "table-stopped" (pub table), Problem, "The table {table} has stopped on {node}";
    }

    NeedsOperator, "warning" {
        /// [Scheduled backups](backup.md#scheduled-backups) fail or hang.
        BackupsFailing = "backups-failing" (), Problem, "Scheduled backups fail on {node}";
        /// The [backup directory](backup.md) was unusable. Repair it, and make a backup.
        BackupsUnusable = "backups-unusable" (), Problem, "No backups can be made on {node}";
        /// Its [circuit breaker](../guide/resilience.md#the-circuit-breaker) is open.
        BreakerOpen = "breaker-open" (pub system), Problem, "Calls of {system} are refused on {node}";
        /// Its queue of calls is nearly full.
        CallsWaiting = "calls-waiting" (pub system), Problem, "Calls of {system} wait on {node}";
        /// The certificate for peers expires soon.
        CertificateExpiring = "certificate-expiring" (), Problem, "A certificate expires soon on {node}";
        /// A new certificate for peers was refused.
        CertificateRefused = "certificate-refused" (), Problem, "A certificate was refused on {node}";
        /// Its [checkpoints](../guide/read-models.md#checkpoints) fail.
        CheckpointFailing = "checkpoint-failing" (pub projection), Problem, "Checkpoints of {projection} fail on {node}";
        /// The members do not confirm this node's clock.
        ClockDiffers = "clock-differs" (), Problem, "The members do not confirm the clock of {node}";
        /// API keys or token keys are unreadable. The former ones work for an hour.
        CredentialsUnreadable = "credentials-unreadable" (), Problem, "{node} cannot read the keys for authentication";
        /// Its [cursor](../guide/subscribers.md#choosing-the-options) cannot be written. After a restart, it may repeat
        /// events.
        CursorUnwritten = "cursor-unwritten" (pub subscriber), Problem, "{node} cannot write the cursor of {subscriber}";
        /// The subscriber has [dead letters](background-work.md#dead-letters).
        DeadLetters = "dead-letters" (pub subscriber), Problem, "The subscriber {subscriber} has dead letters";
        /// An [event keeps failing](../guide/subscribers.md#events-that-fail).
        DeliveryFailing = "delivery-failing" (pub subscriber), Problem, "Deliveries to {subscriber} keep failing";
        /// Timers fire late after a [downtime](../guide/jobs.md#clocks).
        DowntimeNotCounted = "downtime-not-counted" (), Day, "Timers fire late after a downtime";
        /// A changed event waits for an [upgrade](upgrade.md#events-that-change) to end.
        EventSchemaHeld = "event-schema-held" (), Problem, "A changed event waits for the upgrade";
        /// [Forgetting](../guide/retention.md#forgetting) is delayed.
        ForgettingOverdue = "forgetting-overdue" (), Problem, "Forgetting is overdue";
        /// No running node has this [handler](backends.md#balanced-execution).
        HandlerMissing = "handler-missing" (pub command), Problem, "No node has a handler for {command}";
        /// New files for HTTPS were refused.
        HttpsFilesRefused = "https-files-refused" (), Problem, "The files for HTTPS were refused on {node}";
        /// The application does not export [this version](../guide/microservices.md#change-a-contract) of the message.
        ImportMismatch = "import-mismatch" (pub application, message), Problem, "{application} lacks an imported message";
        /// The application has [lost its in-memory journal](../guide/microservices.md#restore-one-application).
        ImportRestarted = "import-restarted" (pub application), Day, "{application} has lost its journal";
        /// The application has [another journal](../guide/microservices.md#restore-one-application) than before.
        ImportRestored = "import-restored" (pub application), Problem, "{application} was restored";
        /// [Several journals](../guide/microservices.md#connect-the-applications) answer for it, so a command may
        /// commit twice.
        ImportSeveralJournals = "import-several-journals" (pub application), Day, "{application} has several journals";
        /// [`CATGA_HOLD_JOBS`](#a-job-that-ends-the-process) is set.
        JobsHeld = "jobs-held" (), Process, "Background work is held on {node}";
        /// A holder's `limits.lease_time` exceeds ten minutes.
        LeaseTimeLong = "lease-time-long" (), Day, "A holder of leases has a long lease time";
        /// The process uses 80 % of the [memory](monitor.md#memory).
        MemoryLow = "memory-low" (), Problem, "Memory is low on {node}";
        /// 80 % of a [limit](../reference/limits.md) is used.
        NearlyFull = "nearly-full" (pub what), Problem, "The limit of {what} is nearly reached on {node}";
        /// This build [cannot run](background-work.md#before-a-release) some open sagas or jobs.
        RehearsalFailed = "rehearsal-failed" (), Problem, "The build of {node} cannot run some open sagas or jobs";
        /// Background work is [held after a restore](background-work.md#after-a-restore).
        RestoredJobsHeld = "restored-jobs-held" (), Problem, "Background work is held until an operator resumes it";
        /// No running node has this [saga](backends.md#balanced-execution).
        SagaMissing = "saga-missing" (), Problem, "No node has the code of a saga";
        /// An [occurrence](../guide/jobs.md#a-schedule-for-the-whole-application) is overdue.
        ScheduleOverdue = "schedule-overdue" (schedule), Problem, "The schedule {schedule} is overdue";
        /// The saga of its last occurrence has not succeeded.
        ScheduleRejected = "schedule-rejected" (schedule), Problem, "The last occurrence of a schedule has failed";
        /// The journal has schedules that the leader's build lacks.
        SchedulesUnknown = "schedules-unknown" (), Problem, "The leader lacks some schedules";
        /// Jobs are [dead letters](background-work.md#dead-letters).
        SendsDead = "sends-dead" (), Problem, "Jobs are dead letters";
        /// Jobs [keep failing](#background-work).
        SendsFailing = "sends-failing" (), Problem, "Jobs keep failing";
        /// A saga that a job or an inbox began has failed. The log names it.
        SentSagaFailed = "sent-saga-failed" (pub command), Day, "A background saga of {command} has failed";
        /// Steps of sagas [keep failing](#background-work).
        StepsFailing = "steps-failing" (), Problem, "Steps of sagas keep failing";
        /// [Hand it over or remove it](../guide/subscribers.md#renaming-or-removing-a-subscriber).
        SubscriberWithoutOwner = "subscriber-without-owner" (subscriber, each), Problem, "A subscriber has no owner";
        /// The table has [dead letters](../guide/read-models.md#dead-letters-of-a-table).
        TableDeadLetters = "table-dead-letters" (pub table), Problem, "The table {table} has dead letters";
        /// The table [cannot keep up](../reference/limits.md#tables-that-cannot-keep-up), or indexes lag.
        TableSlow = "table-slow" (pub table), Problem, "The table {table} slows all commands";
        /// The collector's [variables](monitor.md#traces) cannot be used.
        TracesOff = "traces-off" (), Process, "Traces are off on {node}";
        /// The read model [lacks events](../guide/read-models.md#when-a-read-model-fails), so its reads fail.
        ViewIncomplete = "view-incomplete" (projection, table), Problem, "A read model lacks events on {node}";
        /// [Background work](#background-work) keeps failing.
        WorkFailing = "work-failing" (pub kind, pub name), Problem, "The {kind} {name} keeps failing on {node}";
        /// The leader has not started a schedule, subscriber, outbox or inbox of this follower.
        WorkNotStarted = "work-not-started" (pub kind, pub name), Problem, "The leader has not started work of {node}";
        /// An operator has [paused](background-work.md#pausing-work) this work.
        WorkPaused = "work-paused" (pub kind, pub name), Problem, "An operator has paused the {kind} {name}";
        /// [Background work](#background-work) does not advance.
        WorkStalled = "work-stalled" (pub kind, pub name), Problem, "The {kind} {name} does not advance on {node}";
    }

    NeedsOperator, "info" {
        /// A part of this [module](../guide/modules.md) has a health warning.
        ModuleDegraded = "module-degraded" (pub module), Problem, "The module {module} is degraded on {node}";
        /// The collector refuses spans, or is unreachable.
        SpansDropped = "spans-dropped" (), Problem, "The collector takes no spans of {node}";
        /// A [new executable](../guide/read-models.md#rebuilding-a-read-model) folds all events again. Until it
        /// succeeds, reads get the former code's results.
        ViewRefolding = "view-refolding" (pub projection), Problem,
            "The projection {projection} is folded again on {node}";
    }

    NeedsProgrammer, "warning" {
        /// A check of `node.register_check` has panicked.
        CheckPanicked = "check-panicked" (), Problem, "A health check has panicked on {node}";
        /// A layer has rotated a cookie at the
        /// [recheck of a stream](../guide/authentication.md#your-own-authentication).
        CookieLost = "cookie-lost" (), Day, "A rotated cookie was lost";
        /// Its checkpoint has [32 MiB or more](../guide/read-models.md#checkpoints).
        ProjectionLarge = "projection-large" (pub projection), Problem, "The projection {projection} is large";
        /// Sagas have reached half of a [limit](../reference/limits.md#jobs-and-sagas).
        SagasLarge = "sagas-large" (), Problem, "Sagas approach the limits of a run";
        /// The command of an [occurrence](../guide/jobs.md#a-schedule-for-the-whole-application) could not be created.
        ScheduleSkipped = "schedule-skipped" (schedule), Problem, "A schedule has skipped an occurrence";
        /// Its folds write [a table of another program](../guide/read-models.md#tables), so a rebuild stops it.
        TableWritesOutside = "table-writes-outside" (table), Process, "A fold writes a table of another program";
        /// The read model may be wrong, as after a dead letter was stored out of order. Its reads fail until you
        /// [rebuild or accept it](../guide/read-models.md#when-a-read-model-fails).
        ViewUnproven = "view-unproven" (projection, table), Problem, "A read model may be wrong on {node}";
    }
}
