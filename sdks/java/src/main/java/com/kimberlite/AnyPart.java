package com.kimberlite;

/** A part of {@link AggregatePart#executeAll}, of any state and event type. */
public abstract sealed class AnyPart permits AggregatePart, AppendOnlyPart {
    AnyPart() {}

    /** Returns the part that a command works on. */
    abstract AggregatePart<?, ?> inner();
}
