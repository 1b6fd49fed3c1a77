//! Breaks clusters of three real servers under load, and checks that they lose nothing.

mod damage;
pub mod failover;
mod faults;
pub mod join;
mod links;
mod load;
mod machine;
mod one_run;
pub mod runs;
pub mod upgrade;
mod verdict;
