mod keyed_reads;
mod memory;
mod scenarios;
mod soak;
mod withheld;
