//! Fuzz targets for corrupted log files.

mod log;
mod records;
