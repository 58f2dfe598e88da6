mod memory;
mod scenarios;
mod soak;
mod withheld;
