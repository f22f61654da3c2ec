package watch

import "sync"

// Gather calls ask for all keys at once, and returns the results by key.
func Gather[K comparable, V any](keys []K, ask func(K) V) map[K]V {
	results := make(map[K]V, len(keys))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, key := range keys {
		wg.Go(func() {
			result := ask(key)
			mu.Lock()
			defer mu.Unlock()
			results[key] = result
		})
	}
	wg.Wait()
	return results
}
