// Package kubernetes_test runs the storage tests of Kubernetes' API server on three nodes.
package kubernetes_test

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	gates "k8s.io/component-base/featuregate/testing"
)

// Runners that need only a store.
var plainRunners = []func(context.Context, *testing.T, storage.Interface){
	suite.RunSendInitialEventsBackwardCompatibility,
	suite.RunTestClusterScopedWatch,
	suite.RunTestConditionalDelete,
	suite.RunTestCreateWithKeyExist,
	suite.RunTestCreateWithTTL,
	suite.RunTestDelayedWatchDelivery,
	suite.RunTestDeleteTriggerWatch,
	suite.RunTestDeleteWithConflict,
	suite.RunTestDeleteWithSuggestion,
	suite.RunTestDeleteWithSuggestionAndConflict,
	suite.RunTestDeleteWithSuggestionOfDeletedObject,
	suite.RunTestGet,
	suite.RunTestGetListRecursivePrefix,
	suite.RunTestGuaranteedUpdateWithConflict,
	suite.RunTestGuaranteedUpdateWithSuggestionAndConflict,
	suite.RunTestGuaranteedUpdateWithTTL,
	suite.RunTestKeySchema,
	suite.RunTestListPaging,
	suite.RunTestNamespaceScopedList,
	suite.RunTestNamespaceScopedWatch,
	suite.RunTestPreconditionalDeleteWithOnlySuggestionPass,
	suite.RunTestPreconditionalDeleteWithSuggestion,
	suite.RunTestUnconditionalDelete,
	suite.RunTestValidateDeletionWithOnlySuggestionValid,
	suite.RunTestValidateDeletionWithSuggestion,
	suite.RunTestWatch,
	suite.RunTestWatchContextCancel,
	suite.RunTestWatchDeleteEventObjectHaveLatestRV,
	suite.RunTestWatchFromNonZero,
	suite.RunTestWatchInitializationSignal,
	suite.RunTestWatcherTimeout,
	suite.RunWatchListMatchSingle,
	suite.RunWatchSemanticInitialEventsExtended,
	suite.RunWatchSemantics,
}

type runner func(t *testing.T, f *fixture)

// Runners that need hooks or options.
var otherRunners = map[string]runner{
	"RunOptionalTestProgressNotify": func(t *testing.T, f *fixture) {
		suite.RunOptionalTestProgressNotify(t.Context(), t, f, f.increaseRevision)
	},
	"RunTestCompactRevision": func(t *testing.T, f *fixture) {
		suite.RunTestCompactRevision(t.Context(), t, f, f.increaseRevision, f.compact)
	},
	"RunTestConsistentList": func(t *testing.T, f *fixture) {
		suite.RunTestConsistentList(t.Context(), t, f, f.increaseRevision, false, true, false)
	},
	"RunTestCreate": func(t *testing.T, f *fixture) {
		suite.RunTestCreate(t.Context(), t, f, f.checkStored)
	},
	"RunTestDeleteExpectedTransformOrDecodeError": func(t *testing.T, f *fixture) {
		suite.RunTestDeleteExpectedTransformOrDecodeError(t.Context(), t, f, f.setUnreadable)
	},
	"RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError": func(
		t *testing.T, f *fixture,
	) {
		suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError(
			t.Context(), t, f, f.setUnreadable)
	},
	"RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError": func(
		t *testing.T, f *fixture,
	) {
		suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError(t.Context(), t, f)
	},
	"RunTestGetListNonRecursive": func(t *testing.T, f *fixture) {
		suite.RunTestGetListNonRecursive(t.Context(), t, f.increaseRevision, f)
	},
	"RunTestGetListWithErrorAggregation": func(t *testing.T, f *fixture) {
		f.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(f.Interface, pods)
		suite.RunTestGetListWithErrorAggregation(t.Context(), t, f, corruptObjectError())
	},
	"RunTestGetListWithoutErrorAggregation": func(t *testing.T, f *fixture) {
		suite.RunTestGetListWithoutErrorAggregation(t.Context(), t, f, corruptObjectError())
	},
	"RunTestGuaranteedUpdate": func(t *testing.T, f *fixture) {
		suite.RunTestGuaranteedUpdate(t.Context(), t, f, f.checkStored)
	},
	"RunTestGuaranteedUpdateChecksStoredData": func(t *testing.T, f *fixture) {
		suite.RunTestGuaranteedUpdateChecksStoredData(t.Context(), t, f)
	},
	"RunTestList": func(t *testing.T, f *fixture) {
		suite.RunTestList(t.Context(), t, f, f.compact, false, f.lists)
		hasStreamed := f.calls.GetStreamReadsAndReset() > 0
		if hasStreamed != feature.DefaultFeatureGate.Enabled(features.EtcdRangeStream) {
			t.Errorf("the lists used RangeStream: %t", hasStreamed)
		}
	},
	"RunTestListContinuation": func(t *testing.T, f *fixture) {
		suite.RunTestListContinuation(t.Context(), t, f, f.checkReads)
	},
	"RunTestListContinuationWithFilter": func(t *testing.T, f *fixture) {
		suite.RunTestListContinuationWithFilter(t.Context(), t, f, f.checkReads)
	},
	"RunTestListInconsistentContinuation": func(t *testing.T, f *fixture) {
		suite.RunTestListInconsistentContinuation(t.Context(), t, f, f.compact)
	},
	"RunTestListPaginationRareObject": func(t *testing.T, f *fixture) {
		suite.RunTestListPaginationRareObject(t.Context(), t, f, f.checkReads)
	},
	"RunTestListResourceVersionMatch": func(t *testing.T, f *fixture) {
		suite.RunTestListResourceVersionMatch(t.Context(), t, f)
	},
	"RunTestStats": func(t *testing.T, f *fixture) {
		suite.RunTestStats(t.Context(), t, f, f.codec, f.prefix, false)
	},
	"RunTestTransformationFailure": func(t *testing.T, f *fixture) {
		suite.RunTestTransformationFailure(t.Context(), t, f)
	},
	"RunTestWatchDispatchBookmarkEvents": func(t *testing.T, f *fixture) {
		suite.RunTestWatchDispatchBookmarkEvents(t.Context(), t, f, false)
	},
	"RunTestWatchError": func(t *testing.T, f *fixture) {
		suite.RunTestWatchError(t.Context(), t, f)
	},
	"RunTestWatchFromZero": func(t *testing.T, f *fixture) {
		suite.RunTestWatchFromZero(t.Context(), t, f, f.compact)
	},
	"RunTestWatchWithUnsafeDelete": func(t *testing.T, f *fixture) {
		suite.RunTestWatchWithUnsafeDelete(t.Context(), t, f, corruptObjectError())
	},
	"RunWatchErrorIsBlockingFurtherEvents": func(t *testing.T, f *fixture) {
		suite.RunWatchErrorIsBlockingFurtherEvents(t.Context(), t, f)
	},
}

// This runner tests the bookmarks of the API server's cache, which a store does not send.
const cacheRunner = "RunTestOptionalWatchBookmarksWithCorrectResourceVersion"

func setGate(t *testing.T, gate featuregate.Feature, isOn bool) {
	gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, gate, isOn)
}

func allRunners() map[string]runner {
	runners := maps.Clone(otherRunners)
	for _, run := range plainRunners {
		path := runtime.FuncForPC(reflect.ValueOf(run).Pointer()).Name()
		name := path[strings.LastIndex(path, ".")+1:]
		runners[name] = func(t *testing.T, f *fixture) { run(t.Context(), t, f) }
	}
	return runners
}

func TestStorage(t *testing.T) {
	runners := allRunners()
	for _, usesStreams := range []bool{true, false} {
		t.Run(fmt.Sprintf("RangeStream=%t", usesStreams), func(t *testing.T) {
			setGate(t, features.EtcdRangeStream, usesStreams)
			for _, name := range slices.Sorted(maps.Keys(runners)) {
				t.Run(name, func(t *testing.T) {
					aggregates := name != "RunTestGetListWithoutErrorAggregation"
					setGate(t, features.AllowUnsafeMalformedObjectDeletion, aggregates)
					runners[name](t, newFixture(t))
				})
			}
		})
	}
}

func TestNoRunnerIsLeftOut(t *testing.T) {
	command := exec.Command("go", "doc", "-short", "k8s.io/apiserver/pkg/storage/testing")
	listing, err := command.Output()
	check(t, err)
	runners := allRunners()
	exported := regexp.MustCompile(`func (Run\w+)`).FindAllStringSubmatch(string(listing), -1)
	if len(exported) < len(runners) {
		t.Fatalf("go doc lists only %d runners", len(exported))
	}
	for _, found := range exported {
		name := found[1]
		if runners[name] == nil && name != cacheRunner && !strings.HasPrefix(name, "RunBenchmark") {
			t.Errorf("no test calls %s", name)
		}
	}
}
