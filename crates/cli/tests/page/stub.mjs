/**
 * Lets an object with only the fields that a test needs stand for a complete one. Only their names are checked.
 * @template Complete
 * @param {NoInfer<{ [Name in keyof Complete]?: unknown }>} fields
 * @returns {Complete}
 */
export const stub = (fields) => /** @type {Complete} */ (fields);
