//! Logs and their directories: recovery, retention, compaction, damage, full disks and deleted topics.

mod check_command;
mod clocks;
mod cold;
mod compacted_topics;
mod cordon;
mod damage;
mod full_disk;
mod hanging_disk;
mod import;
mod locked_dirs;
mod log_dir_moves;
mod odd_kernels;
mod power_failure;
mod process;
mod restored_topics;
mod start_stop;
