//! count, q15, q16, q17: totals per key.

use super::Job;
use crate::answer_rows::{AuctionDayTotals, ChannelDayTotals, DayTotals, RunningCount};
use crate::events::{Bid, Event, WholeBid};
use crate::rules::{self, DAY};
use std::num::NonZeroU64;
use tidegate::prelude::*;
use tidegate::window::{Aggregator, Windowed, count_if, distinct_if, max, min, sum};

const ONE_DAY: Duration = Duration::from_millis(DAY);

pub fn count<E: Event>(job: &Job<E>) {
    job.events()
        .filter_map(|event: E| event.bid().map(|bid| bid.bidder))
        .key_by(|bidder| *bidder)
        .fold(0u64, |bids, bidder, _| {
            *bids += 1;
            RunningCount { bidder: *bidder, bids: *bids }
        })
        .sink("rows", job.rows.clone());
}

/// The bids of each rank of prices.
type Ranks = (u64, u64, u64);

/// The bids, and the different bidders and auctions: in all, and for each rank.
type Totals = (Ranks, [u64; 4], [u64; 4]);

fn ranks<T: Clone>(
    price: impl Fn(&T) -> u64 + Copy + Send + 'static,
) -> impl Aggregator<T, Acc = Ranks, Out = Ranks> {
    let rank = move |record: &T| rules::price_rank(price(record));
    (
        count_if(move |record| rank(record) == 0),
        count_if(move |record| rank(record) == 1),
        count_if(move |record| rank(record) == 2),
    )
}

fn totals<T: Clone>(
    bid: impl Fn(&T) -> &Bid + Copy + Send + 'static,
) -> impl Aggregator<T, Acc: Send, Out = Totals> {
    let all_and_ranks = move |record: &T| {
        let rank = rules::price_rank(bid(record).price);
        [true, rank == 0, rank == 1, rank == 2]
    };
    (
        ranks(move |record| bid(record).price),
        distinct_if(all_and_ranks, move |record| bid(record).bidder),
        distinct_if(all_and_ranks, move |record| bid(record).auction),
    )
}

fn row_of<K>(day: &Windowed<K, Totals>) -> DayTotals {
    let (rank1_bids, rank2_bids, rank3_bids) = day.value.0;
    let [bidders, rank1_bidders, rank2_bidders, rank3_bidders] = day.value.1;
    let [auctions, rank1_auctions, rank2_auctions, rank3_auctions] = day.value.2;

    DayTotals {
        day: day.window.start.0 as u64 / DAY,
        bids: rank1_bids + rank2_bids + rank3_bids,
        rank1_bids,
        rank2_bids,
        rank3_bids,
        bidders,
        rank1_bidders,
        rank2_bidders,
        rank3_bidders,
        auctions,
        rank1_auctions,
        rank2_auctions,
        rank3_auctions,
    }
}

pub fn q15<E: Event>(job: &Job<E>) {
    job.events()
        .filter_map(|event: E| event.bid())
        .window_all(Tumbling::event_time(ONE_DAY))
        .aggregate(totals(|bid: &Bid| bid))
        .map(|day| row_of(&day))
        .sink("rows", job.rows.clone());
}

pub fn q16<E: Event>(job: &Job<E>) {
    job.events()
        .filter_map(E::into_bid)
        .map(|bid| {
            let numbers = bid.numbers();
            (bid.into_channel(), numbers)
        })
        .key_by(|(channel, _)| channel.clone())
        .window(Tumbling::event_time(ONE_DAY))
        .aggregate(totals(|(_, bid): &(E::Text, Bid)| bid))
        .map(|day| {
            let totals = row_of(&day);
            ChannelDayTotals::of(day.key, totals)
        })
        .sink("rows", job.rows.clone());
}

pub fn q17<E: Event>(job: &Job<E>) {
    // No bid is free. `min` and `max` keep an `Option`, which takes no extra room for a type without zero.
    let positive = |(_, price): &(u64, NonZeroU64)| *price;
    let price = |(_, price): &(u64, NonZeroU64)| price.get();

    job.events()
        .filter_map(|event: E| {
            event.bid().and_then(|bid| Some((bid.auction, NonZeroU64::new(bid.price)?)))
        })
        .key_by(|(auction, _)| *auction)
        .window(Tumbling::event_time(ONE_DAY))
        .aggregate((ranks(price), min(positive), max(positive), sum(price)))
        .map(|day| {
            let ((rank1_bids, rank2_bids, rank3_bids), min_price, max_price, sum_price) = day.value;
            let bids = rank1_bids + rank2_bids + rank3_bids;
            AuctionDayTotals {
                auction: day.key,
                day: day.window.start.0 as u64 / DAY,
                bids,
                rank1_bids,
                rank2_bids,
                rank3_bids,
                min_price: min_price.get(),
                max_price: max_price.get(),
                average_price: sum_price / bids,
                sum_price,
            }
        })
        .sink("rows", job.rows.clone());
}
