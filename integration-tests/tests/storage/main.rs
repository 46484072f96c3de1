//! A job never loses or misplaces its state: not when files or the power are lost, and not when its program is rearranged.

mod chaos;
mod job;
mod lost_files;
mod numbers;
mod order;
