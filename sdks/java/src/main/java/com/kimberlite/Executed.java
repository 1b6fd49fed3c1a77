package com.kimberlite;

/**
 * The result of {@link Aggregate#executeWith}.
 *
 * @param <S> the state's type
 * @param snapshot the state after the command
 * @param commitPosition the position of the command's events, for {@link
 *     KimberliteClient#waitForReader}; without events, the position of its read
 * @param repeated whether an earlier command had the request id, so that nothing was appended
 */
public record Executed<S>(Snapshot<S> snapshot, long commitPosition, boolean repeated) {}
