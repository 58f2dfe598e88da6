mod reads;
mod scenarios;
mod soak;
mod world;
