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
        /// It has not applied what the cluster has committed 10 s ago, or it
        /// [cannot write a table](../guide/read-models.md#when-a-read-model-fails) that a peer can write.
        /// Or it [builds](../guide/reading.md#adding-or-changing-an-index) the indexes of an aggregate, or
        /// [cannot write](../guide/reading.md#adding-or-changing-an-index) them.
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
        /// A disk is full, slow or corrupt, the archive has lost its segments, the history cannot be compressed, old
        /// checkpoints, segments or backups cannot be removed (backups: for two days after the last attempt), the store
        /// is nearly full, or a node of the application runs on another journal.
        JournalDegraded = "journal-degraded" (), Problem, "The journal needs care on {node}";
        /// A member of a Raft cluster has been unreachable for a minute. Nodes with operator routes report it.
        MemberUnreachable = "member-unreachable" (pub member), Problem, "{node} cannot reach {member}";
        /// A fold of the projection [has failed](../guide/read-models.md#when-a-read-model-fails), or the indexes of
        /// an aggregate [have stopped](../guide/reading.md#when-an-index-method-panics).
        ProjectionStopped = "projection-stopped" (pub projection), Problem,
            "The projection {projection} has stopped on {node}";
        /// Callers [get server errors](dashboard.md#routes-that-fail). `catga performance slow` has the last one.
        RequestsFailing = "requests-failing" (pub route, pub error, pub release), Problem,
            "{route} fails with {error} on {node}";
        /// Sagas are [paused](background-work.md#finding-what-needs-you).
        SagasPaused = "sagas-paused" (), Problem, "Sagas are paused";
        /// Sagas are [stuck](background-work.md#finding-what-needs-you).
        SagasStuck = "sagas-stuck" (), Problem, "Sagas are stuck";
        /// The subscriber is [paused](../guide/subscribers.md#paused-subscribers).
        SubscriberPaused = "subscriber-paused" (pub subscriber), Problem, "The subscriber {subscriber} is paused";
        /// The table [has stopped](../guide/read-models.md#dead-letters-of-a-table).
        TableStopped = "table-stopped" (pub table), Problem, "The table {table} has stopped on {node}";
    }

    NeedsOperator, "warning" {
        /// [Scheduled backups](backup.md#scheduled-backups) fail or hang, or their directory has only backups of
        /// other journals.
        BackupsFailing = "backups-failing" (), Problem, "Scheduled backups fail on {node}";
        /// The [backup directory](backup.md) could not be used at the start, or was missing at a backup. It lasts until
        /// an operator makes a backup.
        BackupsUnusable = "backups-unusable" (), Problem, "No backups can be made on {node}";
        /// Its [circuit breaker](../guide/resilience.md#the-circuit-breaker) is open.
        BreakerOpen = "breaker-open" (pub system), Problem, "Calls of {system} are refused on {node}";
        /// Its [queue of calls](../guide/resilience.md#the-circuit-breaker) is nearly full.
        CallsWaiting = "calls-waiting" (pub system), Problem, "Calls of {system} wait on {node}";
        /// The node's certificate for its peers expires soon.
        CertificateExpiring = "certificate-expiring" (), Problem, "A certificate expires soon on {node}";
        /// The node has refused a new certificate for its peers.
        CertificateRefused = "certificate-refused" (), Problem, "A certificate was refused on {node}";
        /// Its [checkpoints](../guide/read-models.md#checkpoints) fail.
        CheckpointFailing = "checkpoint-failing" (pub projection), Problem, "Checkpoints of {projection} fail on {node}";
        /// The members do not confirm the wall clock of this node, which leads or asks for a lease.
        ClockDiffers = "clock-differs" (), Problem, "The members do not confirm the clock of {node}";
        /// The server cannot read its API keys or token keys, and uses the former ones.
        CredentialsUnreadable = "credentials-unreadable" (), Problem, "{node} cannot read the keys for authentication";
        /// This node [cannot write the cursor](../guide/subscribers.md#paused-subscribers) of a subscriber with `each =
        /// "node"` to its disk.
        CursorUnwritten = "cursor-unwritten" (pub subscriber), Problem, "{node} cannot write the cursor of {subscriber}";
        /// The subscriber has [dead letters](background-work.md#dead-letters).
        DeadLetters = "dead-letters" (pub subscriber), Problem, "The subscriber {subscriber} has dead letters";
        /// An [event keeps failing](../guide/subscribers.md#events-that-fail).
        DeliveryFailing = "delivery-failing" (pub subscriber), Problem, "Deliveries to {subscriber} keep failing";
        /// Timers fire late, since no leader has recorded a [downtime](../guide/jobs.md#clocks).
        DowntimeNotCounted = "downtime-not-counted" (), Day, "Timers fire late after a downtime";
        /// A changed event waits for the end of an [upgrade](upgrade.md#events-that-change).
        EventSchemaHeld = "event-schema-held" (), Problem, "A changed event waits for the upgrade";
        /// See [what delays forgetting](../guide/retention.md#forgetting).
        ForgettingOverdue = "forgetting-overdue" (), Problem, "Forgetting is overdue";
        /// No running node has this [handler](backends.md#balanced-execution).
        HandlerMissing = "handler-missing" (pub command), Problem, "No node has a handler for {command}";
        /// The server has refused new files for HTTPS, and uses its former certificate.
        HttpsFilesRefused = "https-files-refused" (), Problem, "The files for HTTPS were refused on {node}";
        /// The application does not export the message, or not in
        /// [this version](../guide/microservices.md#change-a-contract). One that is down is `work-failing`.
        ImportMismatch = "import-mismatch" (pub application, message), Problem, "{application} lacks an imported message";
        /// The application has [lost its journal](../guide/microservices.md#restore-one-application), which was in
        /// memory.
        ImportRestarted = "import-restarted" (pub application), Day, "{application} has lost its journal";
        /// The application has [another journal](../guide/microservices.md#restore-one-application) than before.
        ImportRestored = "import-restored" (pub application), Problem, "{application} was restored";
        /// [Several journals](../guide/microservices.md#connect-the-applications) have answered for it in turn, so a
        /// command may take effect twice.
        ImportSeveralJournals = "import-several-journals" (pub application), Day, "{application} has several journals";
        /// The node was started with [`CATGA_HOLD_JOBS`](#a-job-that-ends-the-process).
        JobsHeld = "jobs-held" (), Process, "Background work is held on {node}";
        /// A holder of [leases](../guide/leases.md#when-a-lease-passes-on) has a `limits.lease_time` of more
        /// than ten minutes.
        LeaseTimeLong = "lease-time-long" (), Day, "A holder of leases has a long lease time";
        /// The process has 80 % of the [memory](monitor.md#memory) of its container or machine.
        MemoryLow = "memory-low" (), Problem, "Memory is low on {node}";
        /// A table or queue has reached 80 % of its [limit](../reference/limits.md).
        NearlyFull = "nearly-full" (pub what), Problem, "The limit of {what} is nearly reached on {node}";
        /// This build [cannot run](background-work.md#finding-what-needs-you) some open sagas or jobs.
        RehearsalFailed = "rehearsal-failed" (), Problem, "The build of {node} cannot run some open sagas or jobs";
        /// The journal or its database has gone back, and its background work is
        /// [held](background-work.md#finding-what-needs-you).
        RestoredJobsHeld = "restored-jobs-held" (), Problem, "Background work is held until an operator resumes it";
        /// No running node has this [saga](backends.md#balanced-execution).
        SagaMissing = "saga-missing" (), Problem, "No node has the code of a saga";
        /// An [occurrence](../guide/jobs.md#a-schedule-for-the-whole-application) is overdue.
        ScheduleOverdue = "schedule-overdue" (schedule), Problem, "The schedule {schedule} is overdue";
        /// The saga of its last [occurrence](../guide/jobs.md#a-schedule-for-the-whole-application) has not succeeded.
        ScheduleRejected = "schedule-rejected" (schedule), Problem, "The last occurrence of a schedule has failed";
        /// The journal has [schedules](background-work.md#finding-what-needs-you) that the leader lacks.
        SchedulesUnknown = "schedules-unknown" (), Problem, "The leader lacks some schedules";
        /// [Jobs](background-work.md#finding-what-needs-you) are dead letters.
        SendsDead = "sends-dead" (), Problem, "Jobs are dead letters";
        /// [Jobs](background-work.md#finding-what-needs-you) keep failing.
        SendsFailing = "sends-failing" (), Problem, "Jobs keep failing";
        /// A saga that a job or an inbox began has ended with a fault, as forbidden, or at its deadline. The log names each one.
        SentSagaFailed = "sent-saga-failed" (pub command), Day, "A background saga of {command} has failed";
        /// [Steps of sagas](background-work.md#finding-what-needs-you) keep failing.
        StepsFailing = "steps-failing" (), Problem, "Steps of sagas keep failing";
        /// [Hand it over or remove it](../guide/subscribers.md#renaming-or-removing-a-subscriber).
        SubscriberWithoutOwner = "subscriber-without-owner" (subscriber, each), Problem, "A subscriber has no owner";
        /// The table has [dead letters](../guide/read-models.md#dead-letters-of-a-table).
        TableDeadLetters = "table-dead-letters" (pub table), Problem, "The table {table} has dead letters";
        /// The table [cannot keep up](../reference/limits.md#tables-that-cannot-keep-up), and has slowed commands for
        /// 10 s. Or the indexes of an aggregate [lag](../reference/limits.md#tables-that-cannot-keep-up).
        TableSlow = "table-slow" (pub table), Problem, "The table {table} slows all commands";
        /// A collector is named but [cannot be used](telemetry.md#variables), such as by gRPC in a build without it.
        /// Correct the variable, or set `OTEL_SDK_DISABLED=true`.
        TracesOff = "traces-off" (), Process, "Traces are off on {node}";
        /// The read model [lacks events](../guide/read-models.md#rebuilding-a-read-model), or the indexes of an
        /// aggregate have [streams that fail](../guide/reading.md#when-an-index-method-panics).
        ViewIncomplete = "view-incomplete" (projection, table), Problem, "A read model lacks events on {node}";
        /// [Background work](#background-work) keeps failing, such as the
        /// [saves of indexes](../guide/reading.md#adding-or-changing-an-index).
        WorkFailing = "work-failing" (pub kind, pub name), Problem, "The {kind} {name} keeps failing on {node}";
        /// This follower has had a schedule, a subscriber, an outbox or an inbox for 2 minutes, and the leader has not
        /// started it.
        WorkNotStarted = "work-not-started" (pub kind, pub name), Problem, "The leader has not started work of {node}";
        /// An operator has [paused](background-work.md#pausing-work) this work. Resume it.
        WorkPaused = "work-paused" (pub kind, pub name), Problem, "An operator has paused the {kind} {name}";
        /// [Background work](#background-work) does not advance.
        WorkStalled = "work-stalled" (pub kind, pub name), Problem, "The {kind} {name} does not advance on {node}";
    }

    NeedsOperator, "info" {
        /// A part of this [module](../guide/modules.md) has a health warning.
        ModuleDegraded = "module-degraded" (pub module), Problem, "The module {module} is degraded on {node}";
        /// The collector has refused the last batch of spans, or was away for five minutes. Check its address and the
        /// credentials in `OTEL_EXPORTER_OTLP_HEADERS`.
        SpansDropped = "spans-dropped" (), Problem, "The collector takes no spans of {node}";
        /// A new executable [folds all events again](../guide/read-models.md#rebuilding-a-read-model), and the node serves
        /// the checkpoint or the [former indexes](../guide/reading.md#adding-or-changing-an-index) meanwhile. That ends by
        /// itself, unless the warning asks for disk space, or names an event that the new code cannot fold.
        ViewRefolding = "view-refolding" (pub projection), Problem,
            "The projection {projection} is folded again on {node}";
    }

    NeedsProgrammer, "warning" {
        /// A check of `node.register_check` has a bug.
        CheckPanicked = "check-panicked" (), Problem, "A health check has panicked on {node}";
        /// A layer has rotated a cookie at the [recheck of a stream](../guide/authentication.md#your-own-authentication).
        CookieLost = "cookie-lost" (), Day, "A rotated cookie was lost";
        /// Its checkpoint has [32 MiB or more](../guide/read-models.md#checkpoints). Keep what grows in a table.
        ProjectionLarge = "projection-large" (pub projection), Problem, "The projection {projection} is large";
        /// [Sagas](background-work.md#finding-what-needs-you) are past half of the limits of a run.
        SagasLarge = "sagas-large" (), Problem, "Sagas approach the limits of a run";
        /// The command of an [occurrence](../guide/jobs.md#a-schedule-for-the-whole-application) could not be made:
        /// that crashes the process, or a former release has skipped the occurrence.
        ScheduleSkipped = "schedule-skipped" (schedule), Problem, "A schedule has skipped an occurrence";
        /// Its folds write [a table of another program](../guide/read-models.md#tables), so a
        /// rebuild stops it.
        TableWritesOutside = "table-writes-outside" (table), Process, "A fold writes a table of another program";
        /// A rebuild might give another result: another program has changed the table, a dead letter was stored after
        /// newer events, or an earlier release has left this warning. The read model is served until you
        /// [rebuild or accept it](../guide/read-models.md#rebuilding-a-read-model).
        ViewUnproven = "view-unproven" (projection, table), Problem, "A read model may be wrong on {node}";
    }
}
