//! Backups in a bucket of S3.
