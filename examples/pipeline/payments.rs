//! The payments: records, limits and options that the three pipelines share.

mod outputs;
mod service;

pub use outputs::{Failed, Outputs};
pub use service::{charge, start_service};

use clap::Args;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

/// Payments that arrive per second.
pub const PER_SECOND: f64 = 300.0;
/// Maximum number of concurrent calls of the service.
pub const CALLS: usize = 50;
/// Maximum number of calls for one payment.
pub const ATTEMPTS: u32 = 4;
/// Timeout of a call.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The first retry delay, which doubles after each call, and the longest one.
pub const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// The options of all three programs.
#[derive(Args, Clone)]
pub struct Options {
    /// Payments to charge
    #[arg(long, value_name = "N", default_value_t = 3000)]
    pub records: u64,
    /// Folder for the outputs; without it, a temporary one
    #[arg(long, value_name = "PATH")]
    pub output: Option<PathBuf>,
    /// Seconds for which the service pauses
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    pub stall: u64,
}

/// A payment that hasn't been checked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Payment {
    pub id: u64,
    pub customer: u64,
    pub cents: u64,
}

impl Payment {
    /// Returns payment number `id`. One in forty has no amount.
    pub fn new(id: u64) -> Self {
        Payment {
            id,
            customer: id * 7 % 100,
            cents: if id % 40 == 9 { 0 } else { 100 + id % 9_900 },
        }
    }

    /// Fails if the payment can't be charged.
    pub fn check(&self) -> Result<(), &'static str> {
        if self.cents > 0 { Ok(()) } else { Err("no amount") }
    }

    /// Returns the invoice for the payment. `count` is the number of the customer's previous invoice.
    pub fn invoice(self, count: &mut u64) -> Invoice {
        *count += 1;
        Invoice { payment: self, number: *count }
    }
}

/// A valid payment, with its number among those of its customer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Invoice {
    pub payment: Payment,
    pub number: u64,
}

/// The response of the service to an invoice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub payment: Payment,
    pub text: String,
}
