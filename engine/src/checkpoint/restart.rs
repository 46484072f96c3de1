//! Restart strategies: they decide if and when a failed job starts again.
//!
//! The policy has no clock and no thread. The caller reports when attempts fail and when they run,
//! and the policy returns the time to wait. Its random numbers come from a seed.

use super::repeated::RepeatedFailures;
use crate::error::Error;
use crate::time::{Timestamp, millis};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// The crashes of processes without a newer checkpoint in between that end a job.
pub const MAX_CRASHES: u32 = 3;

/// Decides how often, and after which delays, a failed job is restarted.
#[non_exhaustive]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum RestartStrategy {
    /// Restarts like the default [`ExponentialDelay`], but gives up a job that keeps failing in the
    /// same way. Three equal failures on one record without a newer checkpoint are enough, and so
    /// are three crashes of its processes. An external system, such as a server, has more than a
    /// minute to come back. Processes that were killed, or lost with their machine, are replaced
    /// without limit. This is the default.
    #[default]
    UntilRepeated,
    /// Never restarts: the first failure ends the job.
    None,
    /// Restarts a limited number of times, always after the same delay.
    FixedDelay {
        /// The maximum number of restarts in the life of the job.
        attempts: u32,
        /// The delay before each restart.
        delay: Duration,
    },
    /// Restarts without limit by default, after delays that grow while the job keeps failing.
    ExponentialDelay(ExponentialDelay),
    /// Restarts as long as failures are rare enough.
    FailureRate {
        /// The number of failures that are tolerated within `interval`.
        max_failures: u32,
        /// The time in which failures are counted.
        interval: Duration,
        /// The delay before each restart.
        delay: Duration,
    },
}

/// Delays that grow exponentially. By default, a job that failed once restarts almost immediately, and
/// a job that keeps failing restarts once a minute.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ExponentialDelay {
    /// The first delay. Default: 50 ms.
    pub initial: Duration,
    /// The longest delay. Default: 60 s.
    pub max: Duration,
    /// The factor by which each delay is longer than the one before. Default: 2.
    pub multiplier: f64,
    /// The share of a delay by which it is randomly extended or shortened. It spreads the restarts
    /// of jobs that failed together. Default: 0.1.
    pub jitter: f64,
    /// The running time after which the next delay is `initial` again. Default: 10 min.
    pub reset_after: Duration,
    /// The maximum number of restarts without such a run in between. `None`, the default, means no
    /// limit.
    pub attempts: Option<u32>,
}

impl Default for ExponentialDelay {
    fn default() -> Self {
        ExponentialDelay {
            initial: Duration::from_millis(50),
            max: Duration::from_secs(60),
            multiplier: 2.0,
            jitter: 0.1,
            reset_after: Duration::from_secs(600),
            attempts: None,
        }
    }
}

impl RestartStrategy {
    /// Checks the options. An error describes the invalid one for the user.
    pub fn check(&self) -> Result<(), String> {
        let RestartStrategy::ExponentialDelay(backoff) = self else {
            return Ok(());
        };

        // The negated condition also rejects NaN.
        if !(backoff.multiplier >= 1.0 && backoff.multiplier.is_finite()) {
            return Err(format!(
                "restart multiplier is {}; it has to be at least 1",
                backoff.multiplier
            ));
        }
        if !(0.0..=1.0).contains(&backoff.jitter) {
            return Err(format!("restart jitter is {}; it has to be from 0 to 1", backoff.jitter));
        }
        if backoff.initial > backoff.max {
            return Err("the first restart pause is longer than the longest".into());
        }
        Ok(())
    }
}

/// The reaction to a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Starts the next attempt after this delay.
    RestartAfter(Duration),
    /// Gives up the job. The reason is `None` if the strategy never restarts.
    GiveUp(Option<String>),
}

/// Applies a restart strategy to one job.
#[derive(Clone, Debug)]
pub struct RestartPolicy {
    strategy: RestartStrategy,
    random_state: u64,
    /// Restarts so far. With growing delays, restarts since the last long run.
    restarts: u32,
    /// The times of recent failures, for [`RestartStrategy::FailureRate`].
    recent: VecDeque<Timestamp>,
    repeated: RepeatedFailures,
    healthy_since: Option<Timestamp>,
}

impl RestartPolicy {
    /// Creates the policy of a new job. Different seeds lead to different delays.
    pub fn new(strategy: RestartStrategy, seed: u64) -> Self {
        RestartPolicy {
            strategy,
            random_state: seed,
            restarts: 0,
            recent: VecDeque::new(),
            repeated: RepeatedFailures::default(),
            healthy_since: None,
        }
    }

    /// Also counts crashes that an earlier process of the job has seen since the newest checkpoint.
    pub fn with_crashes(mut self, count: u32) -> Self {
        self.repeated.add_crashes(count);
        self
    }

    /// Returns the number of restarts. With growing delays, only those since the last long run
    /// count.
    pub fn restarts(&self) -> u32 {
        self.restarts
    }

    /// Registers that all subtasks of the attempt are running.
    pub fn on_healthy(&mut self, now: Timestamp) {
        self.healthy_since.get_or_insert(now);
    }

    /// Registers that the next attempt starts from a newer checkpoint than the last one.
    pub fn on_progress(&mut self) {
        self.repeated.keep_last();
    }

    /// Registers a failed attempt and decides how to react.
    pub fn on_failure(&mut self, now: Timestamp, error: &Error) -> Decision {
        // The delay before the next attempt must not count as running time.
        let healthy_since = self.healthy_since.take();
        let decision = match self.strategy.clone() {
            RestartStrategy::None => Decision::GiveUp(None),
            RestartStrategy::FixedDelay { attempts, delay } => {
                self.restart_at_most(attempts, delay)
            }
            RestartStrategy::UntilRepeated => {
                // It isn't the job's fault if one of its processes was killed.
                let too_often = if error.is_kill() { None } else { self.repeated.add(error) };
                match too_often {
                    Some(reason) => Decision::GiveUp(Some(reason)),
                    None => {
                        self.restart_after_backoff(&ExponentialDelay::default(), now, healthy_since)
                    }
                }
            }
            RestartStrategy::ExponentialDelay(backoff) => {
                self.restart_after_backoff(&backoff, now, healthy_since)
            }
            RestartStrategy::FailureRate { max_failures, interval, delay } => {
                self.restart_if_rare(now, max_failures, interval, delay)
            }
        };

        if matches!(decision, Decision::RestartAfter(_)) {
            self.restarts = self.restarts.saturating_add(1);
        }
        decision
    }

    fn restart_after_backoff(
        &mut self,
        backoff: &ExponentialDelay,
        now: Timestamp,
        healthy_since: Option<Timestamp>,
    ) -> Decision {
        let ran = healthy_since.map_or(0, |since| now.0.saturating_sub(since.0));
        if ran >= millis(backoff.reset_after) {
            self.restarts = 0;
        }

        let delay = self.next_pause(backoff);
        self.restart_at_most(backoff.attempts.unwrap_or(u32::MAX), delay)
    }

    fn restart_at_most(&self, attempts: u32, delay: Duration) -> Decision {
        if self.restarts < attempts {
            Decision::RestartAfter(delay)
        } else {
            Decision::GiveUp(Some(format!("it was restarted {attempts} times, as often as it may")))
        }
    }

    fn restart_if_rare(
        &mut self,
        now: Timestamp,
        max_failures: u32,
        interval: Duration,
        delay: Duration,
    ) -> Decision {
        let begin = now - interval;
        while self.recent.pop_front_if(|at| *at <= begin).is_some() {}
        self.recent.push_back(now);

        if self.recent.len() <= max_failures as usize {
            return Decision::RestartAfter(delay);
        }
        let count = self.recent.len();
        Decision::GiveUp(Some(format!(
            "it failed {count} times within {interval:?}, and {max_failures} are tolerated"
        )))
    }

    fn next_pause(&mut self, backoff: &ExponentialDelay) -> Duration {
        let max = backoff.max.as_secs_f64();
        // After many restarts the factor is infinite, and `min` limits the delay.
        let factor = backoff.multiplier.powf(f64::from(self.restarts));
        let pause = (backoff.initial.as_secs_f64() * factor).min(max);

        let shift = 1.0 + backoff.jitter * (2.0 * self.next_random() - 1.0);
        // The jitter must not extend a delay beyond the longest one.
        let seconds = (pause * shift).clamp(0.0, max);
        Duration::try_from_secs_f64(seconds).unwrap_or(backoff.max)
    }

    /// Returns the next random number in `0.0..1.0`, from the SplitMix64 generator.
    fn next_random(&mut self) -> f64 {
        self.random_state = self.random_state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.random_state;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        // An `f64` holds 53 bits exactly. More could round up to 1.0.
        ((z ^ (z >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn pause(decision: Decision) -> Duration {
        match decision {
            Decision::RestartAfter(pause) => pause,
            Decision::GiveUp(reason) => panic!("given up: {reason:?}"),
        }
    }

    fn fail(policy: &mut RestartPolicy, now: Timestamp) -> Decision {
        policy.on_failure(now, &Error::user("no such month"))
    }

    fn backoff() -> RestartStrategy {
        RestartStrategy::ExponentialDelay(ExponentialDelay::default())
    }

    fn gives_up(decision: &Decision) -> bool {
        matches!(decision, Decision::GiveUp(_))
    }

    #[test]
    fn none_gives_up_at_once_and_fixed_delay_after_its_attempts() {
        let mut none = RestartPolicy::new(RestartStrategy::None, 0);
        assert!(gives_up(&fail(&mut none, Timestamp(0))));
        let (attempts, delay) = (2, ms(300));
        let fixed = RestartStrategy::FixedDelay { attempts, delay };
        let mut fixed = RestartPolicy::new(fixed, 0);
        assert_eq!(pause(fail(&mut fixed, Timestamp(0))), delay);
        fixed.on_healthy(Timestamp(1));
        assert_eq!(pause(fail(&mut fixed, Timestamp(1_000_000))), delay);
        assert!(gives_up(&fail(&mut fixed, Timestamp(2_000_000))));
    }

    #[test]
    fn pauses_grow_to_the_longest_and_begin_again_after_a_long_run() {
        let backoff =
            ExponentialDelay { jitter: 0.0, max: ms(1_000), ..ExponentialDelay::default() };
        let mut policy = RestartPolicy::new(RestartStrategy::ExponentialDelay(backoff), 0);
        let mut pauses = Vec::new();
        for n in 0..7 {
            policy.on_healthy(Timestamp(n * 1_000));
            pauses.push(pause(fail(&mut policy, Timestamp(n * 1_000 + 500))).as_millis());
        }
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1_000, 1_000]);
        policy.on_healthy(Timestamp(10_000));
        assert_eq!(pause(fail(&mut policy, Timestamp(610_000))), ms(50));
        // Only running time counts, not the time since the last failure.
        assert_eq!(pause(fail(&mut policy, Timestamp(9_000_000))), ms(100));
    }

    #[test]
    fn thousands_of_failures_stay_within_the_longest_pause() {
        let mut policy = RestartPolicy::new(backoff(), 7);
        for n in 0..5_000 {
            assert!(pause(fail(&mut policy, Timestamp(n))) <= Duration::from_secs(60));
        }
    }

    #[test]
    fn jitter_spreads_pauses_within_its_share_and_a_seed_repeats_them() {
        let first = |seed| {
            let mut policy = RestartPolicy::new(backoff(), seed);
            pause(fail(&mut policy, Timestamp(0)))
        };
        let pauses: Vec<Duration> = (0..200).map(first).collect();
        assert!(pauses.iter().all(|p| *p >= ms(45) && *p <= ms(55)));
        let (least, most) = (pauses.iter().min(), pauses.iter().max());
        assert!(least.unwrap() < &ms(47) && most.unwrap() > &ms(53));
        assert_eq!(first(3), first(3));
    }

    #[test]
    fn a_rate_gives_up_only_when_failures_come_close_together() {
        let rate =
            RestartStrategy::FailureRate { max_failures: 2, interval: ms(1_000), delay: ms(10) };
        let mut policy = RestartPolicy::new(rate, 0);
        for at in [0, 500, 1_000, 1_500, 2_500] {
            assert_eq!(pause(fail(&mut policy, Timestamp(at))), ms(10), "at {at}");
        }
        assert_eq!(pause(fail(&mut policy, Timestamp(2_600))), ms(10));
        assert!(gives_up(&fail(&mut policy, Timestamp(2_700))));
    }

    #[test]
    fn invalid_strategies_are_rejected() {
        assert_eq!(RestartStrategy::default().check(), Ok(()));
        let default = ExponentialDelay::default;
        for bad in [
            ExponentialDelay { multiplier: 0.5, ..default() },
            ExponentialDelay { multiplier: f64::NAN, ..default() },
            ExponentialDelay { jitter: -0.1, ..default() },
            ExponentialDelay { initial: ms(70_000), ..default() },
        ] {
            assert!(RestartStrategy::ExponentialDelay(bad).check().is_err());
        }
    }

    #[test]
    fn the_default_strategy_replaces_killed_processes_without_limit_after_growing_pauses() {
        let mut policy = RestartPolicy::new(RestartStrategy::default(), 0);
        let killed = Error::killed("worker 0 ended: signal: 9 (SIGKILL)");
        let pauses = (0..100).map(|at| pause(policy.on_failure(Timestamp(at), &killed)));
        let pauses: Vec<Duration> = pauses.collect();
        assert!(pauses[0] < ms(60) && pauses[99] > Duration::from_secs(50));
        let crashed = Error::crashed("worker 0 crashed: signal: 11 (SIGSEGV)");
        let mut policy = policy.with_crashes(1);
        pause(policy.on_failure(Timestamp(100), &crashed));
        assert!(gives_up(&policy.on_failure(Timestamp(101), &crashed)));
    }

    #[test]
    fn the_default_strategy_gives_up_after_three_equal_failures_without_a_new_checkpoint() {
        let mut policy = RestartPolicy::new(RestartStrategy::default(), 0);
        for at in 0..10 {
            pause(fail(&mut policy, Timestamp(at)));
            policy.on_progress();
        }
        pause(fail(&mut policy, Timestamp(10)));
        assert!(gives_up(&fail(&mut policy, Timestamp(11))));
    }
}
